"""Prints the first error of each document in a JSON list, or null if the schema accepts it."""

import json
import sys
from pathlib import Path

from jsonschema import Draft7Validator

schema, documents = (json.loads(Path(path).read_text()) for path in sys.argv[1:])
Draft7Validator.check_schema(schema)
validator = Draft7Validator(schema)

errors = [next(validator.iter_errors(document), None) for document in documents]
json.dump([error and f"{list(error.path)}: {error.message}" for error in errors], sys.stdout)
