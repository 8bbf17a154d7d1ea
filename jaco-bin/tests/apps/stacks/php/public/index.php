<?php
// A guest book: PUT creates its table, POST signs it and GET lists the names.
$database = new PDO(getenv('DATABASE'));

match ($_SERVER['REQUEST_METHOD']) {
    'PUT' => $database->exec('CREATE TABLE IF NOT EXISTS guests (name text)'),
    'POST' => $database->prepare('INSERT INTO guests VALUES (?)')->execute([$_POST['name']]),
    'GET' => print implode("\n", $database->query('TABLE guests')->fetchAll(PDO::FETCH_COLUMN)),
};

echo "\nrelease ", getenv('RELEASE'), "\n";
