/** A selection of Apache Curator's own tests. */
import { testExpectedResults } from "./expected-results.ts";
import { withLibraries } from "./junit.ts";

withLibraries("curator")("Curator's tests", () => testExpectedResults("curator-suite.tsv"));
