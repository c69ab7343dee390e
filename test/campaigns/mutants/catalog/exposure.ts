import type { Mutant } from "../mutant.ts";

const PROXIES = "test/gateway/http/client-address.test.ts";
const BUNDLE = "test/admin/doctor/bundle.test.ts";
const ROOT = "test/cluster/kv/path-owner.test.ts";
const SECURITY_LOG = "test/controller/daemon/security-log.test.ts";

export const EXPOSURE_MUTANTS: readonly Mutant[] = [
  {
    name: "exposure/join-writes-as-root",
    invariant: "N18: root writes in a host's directory as its owner.",
    file: "agent/host/setup.ts",
    find: "asUser(owner, obtainGrant)",
    replace: "obtainGrant()",
    killedBy: { test: ROOT, title: "joining host" },
  },
  {
    name: "exposure/child-can-regain-root",
    invariant: "N18: a child process that reads another user's files cannot become root.",
    file: "cluster/kv/path-owner.ts",
    find: "process.setuid?.(uid);",
    replace: "process.seteuid?.(uid);",
    killedBy: { test: ROOT, title: "keeps its effective user" },
  },
  {
    name: "exposure/renewal-resolves-twice",
    invariant: "N18: a renewal stays in one directory.",
    file: "cluster/auth/key-file.ts",
    find: "if (isRoot()) {",
    replace: "if (Boolean(0)) {",
    killedBy: { test: ROOT, title: "renews a credential" },
  },
  {
    name: "exposure/budget-per-address",
    invariant: "A20: a principal has one budget.",
    file: "cluster/base/author.ts",
    find: 'author.includes("@")',
    replace: "false",
    killedBy: { test: SECURITY_LOG, title: "displaces nothing" },
  },
  {
    name: "exposure/gateway-reports-as-admin",
    invariant: "A20: a daemon cannot use an administrator's budget.",
    file: "controller/daemon/controller.ts",
    find: 'return "daemon";',
    replace: 'return "admin";',
    killedBy: { test: SECURITY_LOG, title: "a gateway cannot" },
  },
  {
    name: "exposure/unredacted-bundle",
    invariant: "N15: a bundle holds no secrets.",
    file: "admin/doctor/bundle.ts",
    find: "name, redact(text)",
    replace: "name, text",
    killedBy: { test: BUNDLE, title: "every kind of secret" },
  },
  {
    name: "exposure/bundle-follows-links",
    invariant: "N15: a bundle holds only allowlisted files.",
    file: "agent/doctor/host-inspector.ts",
    find: " | constants.O_NOFOLLOW",
    replace: "",
    killedBy: { test: BUNDLE, title: "only the layout" },
  },
  {
    name: "exposure/every-peer-is-a-proxy",
    invariant: "S6: only a trusted proxy can name a client.",
    file: "gateway/http/client-address.ts",
    find: "if (!isInRanges(remoteAddress, trustedProxies)) return { remoteAddress };",
    replace: "",
    killedBy: { test: PROXIES, title: "only through a trusted proxy" },
  },
  {
    name: "exposure/prepended-address",
    invariant: "S6: a client cannot prepend an address.",
    file: "gateway/http/client-address.ts",
    find: ".reverse()",
    replace: "",
    killedBy: { test: PROXIES, title: "only through a trusted proxy" },
  },
  {
    name: "exposure/anonymous-tls",
    invariant: "S7: TLS without a certificate is not a credential.",
    file: "monitor/daemon/client-tls.ts",
    find: ' && this.#allowsAnonymous(peer.host ?? "")',
    replace: "",
    killedBy: { test: "test/monitor/daemon/client-tls.test.ts", title: "without a certificate" },
  },
  {
    name: "exposure/listen-on-every-port",
    invariant: "N16: kelp up exposes only ports that authenticate their clients.",
    file: "agent/layout/daemons.ts",
    find: "(isAuthenticated && layout.listen)",
    replace: "(layout.listen)",
    killedBy: { test: "test/agent/local/listen.test.ts", title: "exposes only S3" },
  },
  {
    name: "exposure/files-of-another-server",
    invariant: "N8: a server gets only its own secrets.",
    file: "agent/host/isolated-server.ts",
    find: 'if (kindOf(name) !== "gateway") return files;',
    replace: "",
    killedBy: { test: "test/agent/host/isolated-server.test.ts", title: "only its own files" },
  },
  {
    name: "exposure/dashboard-port-of-future-monitor",
    invariant: "N8: a server cannot take the dashboard's port.",
    file: "agent/host/systemd.ts",
    find: "if (!member?.hasClusterKey) return [];",
    replace: "if (!member?.serverLines) return [];",
    killedBy: { test: "test/agent/host/systemd.test.ts", title: "may get a monitor later" },
  },
];
