import type { Mutant } from "../mutant.ts";

export const INPUT_MUTANTS: readonly Mutant[] = [
  {
    name: "input/commits-truncated-form",
    invariant: "A form whose file is cut off stores nothing.",
    file: "gateway/s3/body/form.ts",
    find: "startedFile?.destroy(malformed(cause));",
    replace: "",
    killedBy: {
      test: "test/gateway/swift/temp-url.test.ts",
      title: "FormPOST",
    },
  },
  {
    name: "input/presigned-copy-runs-as-put",
    invariant: "A copy request never overwrites its target with the request body.",
    file: "gateway/s3/protocol/route.ts",
    find: "=== COPY_SOURCE) return true;",
    replace: "=== COPY_SOURCE) return false;",
    killedBy: {
      test: "test/gateway/s3/handlers/invalid-input.test.ts",
      title: "copies instead of emptying its target",
    },
  },
  {
    name: "input/ignores-foreign-subresource",
    invariant: "A request for a subresource never deletes or overwrites the resource itself.",
    file: "gateway/s3/protocol/route.ts",
    find: "table[subresource]?.[method]",
    replace: '(table[subresource] ?? table[""])?.[method]',
    killedBy: {
      test: "test/gateway/s3/handlers/invalid-input.test.ts",
      title: "rejects a bucket subresource on an object",
    },
  },
  {
    name: "input/class-method-masks-store-error",
    invariant: "A store error inside a class method is handled as a store error.",
    file: "osd/op/plan.ts",
    find: "(error) {\n    draft.omap.throwIfStoreFailed();",
    replace: "(error) {",
    killedBy: { test: "test/osd/op/plan.test.ts", title: "does not mask a store error" },
  },
  {
    name: "input/access-log-unbounded",
    invariant: "A blocked access log destination cannot exhaust the gateway's memory.",
    file: "gateway/daemon/log-writer.ts",
    find: "this.#bufferedBytes + size > MAX_BUFFERED_BYTES",
    replace: "size > MAX_BUFFERED_BYTES",
    killedBy: { test: "test/gateway/daemon/log-writer.test.ts", title: "beyond the buffer" },
  },
  {
    name: "input/access-log-unescaped",
    invariant: "A client cannot put control characters into the access log.",
    file: "gateway/http/access-log.ts",
    find: "line.replace(UNESCAPED_CONTROLS, escapeCharacter)",
    replace: "line",
    killedBy: { test: "test/gateway/http/access-log.test.ts", title: "escapes control characters" },
  },
];
