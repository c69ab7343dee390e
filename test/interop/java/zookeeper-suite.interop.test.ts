/** The client-facing classes of Apache ZooKeeper's own tests. */
import { testExpectedResults } from "./expected-results.ts";
import { withLibraries } from "./junit.ts";

withLibraries("curator")("ZooKeeper's tests", () => testExpectedResults("zookeeper-suite.tsv"));
