import type { Mutant } from "../mutant.ts";

const test = "test/gateway/jobs/transition-run.test.ts";

export const TRANSITION_MUTANTS: readonly Mutant[] = [
  {
    name: "transitions/commits-without-intent",
    invariant: "G30: a copy is either committed or garbage collected.",
    file: "osd/class/bucket-index/relocation.ts",
    find: "await consumeIntent(omap, copy);",
    replace: "await consumeIntent(omap, copy).catch(() => {});",
    killedBy: { test, title: "was garbage collected" },
  },
  {
    name: "transitions/commits-over-other-copy",
    invariant: "G30: only the segments that were copied are replaced.",
    file: "osd/class/bucket-index/relocation.ts",
    find: "replaced.length !== moved.size",
    replace: "replaced.length > moved.size",
    killedBy: { test, title: "two gateways" },
  },
  {
    name: "transitions/leaks-source",
    invariant: "G30: the replaced stripes are queued for deletion.",
    file: "osd/class/bucket-index/relocation.ts",
    find: "deferMovedSegments(omap, replaced, manifest);",
    replace: "deferMovedSegments(omap, [], manifest);",
    killedBy: { test, title: "a crash at any step" },
  },
  {
    name: "transitions/commits-altered-data",
    invariant: "G30: data that contradicts its ETag is not committed.",
    file: "gateway/service/transition.ts",
    find: 'md5.digest("hex") !== version.summary.etag',
    replace: 'version.summary.etag === ""',
    killedBy: { test, title: "is altered" },
  },
  {
    name: "transitions/ignores-cancellation",
    invariant: "G30: a transition commits only under settings that request it.",
    file: "gateway/service/transition.ts",
    find: "if (selectClass(current,",
    replace: "if (selectClass(bucket,",
    killedBy: { test, title: "after a cancellation" },
  },
  {
    name: "transitions/changes-reverted-shard",
    invariant: "L15: transitions pause while the index may have reverted.",
    file: "gateway/jobs/pacer.ts",
    find: 'if (signal.aborted) throw new Error("the job was stopped");',
    replace: "",
    killedBy: { test, title: "may have reverted" },
  },
  {
    name: "transitions/derives-key-from-copy",
    invariant: "G31: keys are derived from the original stripe ID.",
    file: "gateway/service/data-key.ts",
    find: '"segment", [originalStripesId(stripes), part]',
    replace: '"segment", [stripes, part]',
    killedBy: { test, title: "SSE-C versions" },
  },
  {
    name: "transitions/unpins-later-batches",
    invariant: "G31: a read protects the stripes of every batch.",
    file: "osd/class/bucket-index/key-versions.ts",
    find: "[{ stripes: first.stripes, size: 0 }, ...moved]",
    replace: "moved",
    killedBy: { test, title: "a download in progress" },
  },
  {
    name: "transitions/unpins-copies",
    invariant: "G31: read leases match the original stripe ID.",
    file: "gateway/store/collector.ts",
    find: "pinned.has(originalStripesId(id))",
    replace: "pinned.has(id)",
    killedBy: { test, title: "a download in progress" },
  },
];
