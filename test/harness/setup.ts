/**
 * Vitest setup file. Limits the time that fast-check spends on a property, including shrinking. A
 * test timeout cannot interrupt synchronous code.
 */
import { configureGlobal } from "fast-check";

// CI and the mutant runner set a seed, so that a property test has the same result on every run.
const { KELP_PROPERTY_SEED: seed } = process.env;

configureGlobal({ interruptAfterTimeLimit: 20_000, ...(seed && { seed: Number(seed) }) });

// Every child process would parse this file at startup, which takes longer than starting Node itself.
Reflect.deleteProperty(process.env, "NODE_EXTRA_CA_CERTS");
