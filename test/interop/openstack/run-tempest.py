"""Runs Tempest's object storage tests, and writes their outcomes to a JSON file.

Usage: run-tempest.py OUTPUT_FILE
"""
import json
import sys
import unittest

PACKAGE = "tempest.api.object_storage"


def list_tests(suite):
    for test in suite:
        yield from list_tests(test) if isinstance(test, unittest.TestSuite) else [test]


def name_of(test):
    """Returns "Class.method". A failed class fixture is "setUpClass (module.Class)"."""
    name = test.id().split("[")[0]
    return name if " " in name else ".".join(name.split(".")[-2:])


class Result(unittest.TestResult):
    passed = []

    def addSuccess(self, test):
        self.passed.append(name_of(test))


suite = unittest.defaultTestLoader.discover(PACKAGE)
names = [name_of(test) for test in list_tests(suite)]
result = Result()
suite.run(result)
failed = {name_of(test): trace for test, trace in result.errors + result.failures}
with open(sys.argv[1], "w") as output:
    skipped = [name for name in names if name not in result.passed and name not in failed]
    json.dump({"passed": result.passed, "failed": failed, "skipped": skipped}, output)
