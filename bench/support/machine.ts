import { availableParallelism, cpus, totalmem } from "node:os";
import type { Machine } from "./report.ts";

export function thisMachine(): Machine {
  return {
    cpu: cpus()[0]?.model ?? "",
    cores: availableParallelism(),
    memoryBytes: totalmem(),
    node: process.versions.node,
    platform: `${process.platform} ${process.arch}`,
  };
}
