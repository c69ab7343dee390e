"""Runs a package of Tempest's API tests, without subpackages, and writes the outcomes as JSON.

Usage: run-tempest.py PACKAGE OUTPUT_FILE
"""
import importlib
import itertools
import json
import multiprocessing
import pkgutil
import sys
import unittest

# Each test class has its own projects, and spends most of its time between polls.
WORKER_COUNT = 3


def list_tests(suite):
    for test in suite:
        yield from list_tests(test) if isinstance(test, unittest.TestSuite) else [test]


def name_of(test):
    """Returns "Class.method". A failed class fixture is "setUpClass (module.Class)"."""
    name = test.id().split("[")[0]
    return name if " " in name else ".".join(name.split(".")[-2:])


class Result(unittest.TestResult):
    def __init__(self):
        super().__init__()
        self.passed = []

    def addSuccess(self, test):
        self.passed.append(name_of(test))


def run_class(tests):
    # Only the tests that need Nova use this network. Tempest 47 would skip their whole class without Neutron.
    type(tests[0]).create_default_network = False
    result = Result()
    unittest.TestSuite(tests).run(result)
    failed = {name_of(test): trace for test, trace in result.errors + result.failures}
    reasons = {name_of(test): reason for test, reason in result.skipped}
    # If setUpClass skips the class, its reason is the only one.
    skipped = {
        name: reasons.get(name, "".join(reasons.values()))
        for name in map(name_of, tests)
        if name not in result.passed and name not in failed
    }
    return result.passed, failed, skipped


def run_module(name):
    tests = list_tests(unittest.defaultTestLoader.loadTestsFromName(name))
    return [run_class(list(group)) for _, group in itertools.groupby(tests, type)]


def main(package_name, output_file):
    package = importlib.import_module(f"tempest.api.{package_name}")
    modules = pkgutil.iter_modules(package.__path__, f"{package.__name__}.")
    names = [module.name for module in modules if ".test_" in module.name]
    outcomes = {"passed": [], "failed": {}, "skipped": {}}
    # oslo.log's locks are pipes, which forked workers would share.
    with multiprocessing.get_context("spawn").Pool(WORKER_COUNT) as pool:
        for classes in pool.imap_unordered(run_module, names):
            for passed, failed, skipped in classes:
                outcomes["passed"] += passed
                outcomes["failed"].update(failed)
                outcomes["skipped"].update(skipped)
    with open(output_file, "w") as output:
        json.dump(outcomes, output)


if __name__ == "__main__":
    main(*sys.argv[1:])
