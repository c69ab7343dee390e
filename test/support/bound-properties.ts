/**
 * Before each test file. A property that fails is tried again with ever smaller values, for hours if each takes long, and no test's
 * time limit ends what never yields: after this time it fails with the smallest found so far.
 */
import { configureGlobal } from "fast-check";

// The mutant runner sets a seed, so that a property test kills its mutant on every run.
const { KELP_PROPERTY_SEED: seed } = process.env;

configureGlobal({ interruptAfterTimeLimit: 20_000, ...(seed && { seed: Number(seed) }) });
