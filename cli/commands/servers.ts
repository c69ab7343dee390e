/** `kelp gateway`, `nbd` and `nfs`. Their `run` subcommands are loaded separately. */
import type { Command } from "@commander-js/extra-typings";
import { subcommand } from "../args/subcommand.ts";
import { addOsdOptions } from "../connect/controller.ts";
import { registerKms } from "./gateway/kms.ts";
import { registerStorageClass, runGc } from "./gateway/storage.ts";
import { registerCredential } from "./nbd/credential.ts";

export function registerGateway(program: Command): void {
  const gateway = subcommand(program, "gateway", "run and manage S3 and Swift gateways");
  addOsdOptions(subcommand(gateway, "gc", "collect deleted and overwritten S3 data"))
    .option("--now", "skip the grace period for data that is not being read")
    .action((flags) => runGc(flags));
  registerStorageClass(gateway);
  registerKms(gateway);
}

export function registerNbd(program: Command): void {
  registerCredential(subcommand(program, "nbd", "run and manage block servers"));
}

export function registerNfs(program: Command): void {
  subcommand(program, "nfs", "run NFS servers");
}
