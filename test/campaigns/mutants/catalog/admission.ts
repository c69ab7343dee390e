import type { Mutant } from "../mutant.ts";

const GATEWAY = "test/gateway/http/admission.test.ts";
const MONITOR = "test/monitor/zookeeper/connection.test.ts";

export const ADMISSION_MUTANTS: readonly Mutant[] = [
  {
    name: "admission/throttles-every-client",
    invariant: "R11: a monitor throttles only heavy principals.",
    file: "monitor/zookeeper/admission.ts",
    find: " && memory.isHeavy(principalOf(state, client))",
    replace: "",
    killedBy: { test: MONITOR, title: "do not delay" },
  },
  {
    name: "admission/daemons-share-an-address",
    invariant: "R11: the cluster's daemons are their own principal.",
    file: "monitor/zookeeper/server-state.ts",
    find: "? CLUSTER : outsider",
    replace: "? outsider : outsider",
    killedBy: { test: MONITOR, title: "do not delay" },
  },
  {
    name: "admission/one-share-takes-all",
    invariant: "R11: a principal leaves memory for the others.",
    file: "gateway/http/request-memory.ts",
    find: "ADMISSION_SHARE = 0.8",
    replace: "ADMISSION_SHARE = 8",
    killedBy: { test: GATEWAY, title: "idle downloads" },
  },
  {
    name: "admission/addresses-take-all",
    invariant: "R11: anonymous clients together leave memory for users.",
    file: "gateway/http/request-memory.ts",
    find: "ANONYMOUS_SHARE = 0.75",
    replace: "ANONYMOUS_SHARE = 75",
    killedBy: { test: GATEWAY, title: "from many addresses" },
  },
  {
    name: "admission/manifests-are-free",
    invariant: "R11: parsed manifests are charged.",
    file: "gateway/swift/large-objects.ts",
    find: "2 * version.summary.size",
    replace: "0",
    killedBy: { test: GATEWAY, title: "nested manifests" },
  },
  {
    name: "admission/known-token-waits-with-guesses",
    invariant: "R11: a token that was valid before is charged to its project.",
    file: "gateway/swift/keystone.ts",
    find: "get(text, -Infinity)",
    replace: "get(text, nowMs)",
    killedBy: { test: GATEWAY, title: "guessed Keystone" },
  },
  {
    name: "admission/copy-reserves-twice",
    invariant: "R12: a copy reserves for both directions together.",
    file: "gateway/service/object-service.ts",
    find: "2 * MIN_TRANSFER_BYTES",
    replace: "MIN_TRANSFER_BYTES",
    killedBy: { test: GATEWAY, title: "more copies" },
  },
  {
    name: "admission/flood-is-unlimited",
    invariant: "R11: a flood yields to other principals.",
    file: "gateway/http/request-ticket.ts",
    find: "work.mustYield(this.principal)",
    replace: "!this.principal",
    killedBy: { test: GATEWAY, title: "a flood is limited" },
  },
  {
    name: "admission/flood-hides-other-principal",
    invariant: "R11: a flood yields even if it has dipped below the threshold meanwhile.",
    file: "gateway/http/work-slots.ts",
    find: "this.#otherOrdinaryAtMs = latest.atMs;",
    replace: "this.#otherOrdinaryAtMs = -Infinity;",
    killedBy: { test: "test/gateway/http/work-slots.test.ts", title: "dips below the threshold" },
  },
  {
    name: "admission/watches-are-first-come",
    invariant: "R11: a principal leaves watch memory for the others.",
    file: "monitor/zookeeper/watch-table.ts",
    find: "PRINCIPAL_SHARE = 0.8",
    replace: "PRINCIPAL_SHARE = 1",
    killedBy: {
      test: "test/monitor/zookeeper/local-requests.test.ts",
      title: "leave watch memory",
    },
  },
  {
    name: "admission/flood-reads-at-full-rate",
    invariant: "R11: the reads of a flood take more slots while another principal is active.",
    file: "gateway/http/work-slots.ts",
    find: "return FLOOD_READ;",
    replace: "return CLAIMS.read;",
    killedBy: { test: "test/gateway/http/work-slots.test.ts", title: "claims slots for work" },
  },
  {
    name: "admission/unsent-response-uncharged",
    invariant:
      "R11: an unread response beyond its request's reservation is charged to the connection.",
    file: "gateway/http/request-memory.ts",
    find: "if (unsentBytes <= floorBytes)",
    replace: "if (floorBytes > 0)",
    killedBy: {
      test: "test/gateway/http/request-memory.test.ts",
      title: "charges an unsent response",
    },
  },
];
