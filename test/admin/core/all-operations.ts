/** Finds every operation, so that a new one cannot escape the tests. */
import { readdirSync } from "node:fs";
import type { Operation } from "../../../admin/core/operation.ts";
import type { Fields } from "../../../admin/view/json-schema.ts";

const directory = new URL("../../../admin/", import.meta.url);
const modules: object[] = await Promise.all(
  readdirSync(directory, { recursive: true, encoding: "utf8" })
    .filter((file) => /\.[jt]s$/.test(file))
    // Importing an entry point would start its process.
    .filter((file) => !/main\.[jt]s$/.test(file))
    .map((file) => import(new URL(file, directory).pathname)),
);

export const ALL_OPERATIONS: readonly Operation<Fields, unknown>[] = modules
  .flatMap(Object.values)
  .filter((value) => typeof value.run === "function" && "allow" in value);
