/** Vitest setup file, which runs before each test file. */
import "./property-settings.ts";

// Every child process would parse this file at startup, which takes longer than starting Node itself.
Reflect.deleteProperty(process.env, "NODE_EXTRA_CA_CERTS");
