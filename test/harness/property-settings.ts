/**
 * Limits the time that fast-check spends on a property, including shrinking. A test timeout cannot
 * interrupt synchronous code. Plugins accumulate, so this is a module, which a worker loads once.
 */
import { configureGlobal, installGlobalPlugin, interruptAfterTimeLimit } from "fast-check";

installGlobalPlugin(interruptAfterTimeLimit(20_000));

// CI and the mutant runner set a seed, so that a property test has the same result on every run.
const { KELP_PROPERTY_SEED: seed } = process.env;
if (seed) configureGlobal({ seed: Number(seed) });
