/** Preloaded into the daemons of the cluster. */
import { setFlagsFromString } from "node:v8";
import "./controls.ts";

// A daemon lives for seconds, which is too short to repay the optimizing compiler.
setFlagsFromString("--no-opt");
