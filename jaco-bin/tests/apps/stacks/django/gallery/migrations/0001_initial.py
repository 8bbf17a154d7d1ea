from django.db import migrations, models


class Migration(migrations.Migration):
    operations = [
        migrations.CreateModel(
            "Upload",
            [
                ("id", models.AutoField(primary_key=True)),
                ("file", models.FileField()),
                ("size", models.IntegerField(null=True)),
            ],
        )
    ]
