import type { Mutant } from "../mutant.ts";

const COMMANDS = "test/controller/commands/osd-replace.test.ts";
const AGENT = "test/agent/host/host-agent.test.ts";
const DISKS = "test/agent/disks/disks.test.ts";

export const DISK_REPLACEMENT_MUTANTS: readonly Mutant[] = [
  {
    name: "disk-replacement/gives-up-last-copy",
    invariant: "O14: a replacement never gives up data that a PG may need.",
    file: "controller/commands/osd-replace.ts",
    find: "pgs.length > 0",
    replace: "false",
    killedBy: { test: COMMANDS, title: "is refused" },
  },
  {
    name: "disk-replacement/selects-disk-of-other-host",
    invariant: "HOST:PATH never selects a disk that another host has at the same path.",
    file: "cli/commands/osd/disk.ts",
    find: "await readDisks(flags, host);",
    replace: "await readDisks(flags, undefined);",
    killedBy: { test: AGENT, title: "a path selects only a data disk of the named host" },
  },
  {
    name: "disk-replacement/trusts-damaged-copies",
    invariant: "O14: a replacement never gives up data that a PG may need.",
    file: "controller/commands/osd-replace.ts",
    find: "remaining.length - doubtful < needed",
    replace: "false",
    killedBy: { test: COMMANDS, title: "is refused" },
  },
  {
    name: "disk-replacement/trusts-old-reports",
    invariant: "O14: every PG must have reported since the OSD went down.",
    file: "controller/commands/osd-replace.ts",
    find: "if (deferral !== undefined) return deferral;",
    replace: "",
    killedBy: { test: COMMANDS, title: "is refused" },
  },
  {
    name: "disk-replacement/adopts-mount-point",
    invariant: "O14: the mount point of an unmounted disk is not a new disk.",
    file: "agent/host/disk-replacement.ts",
    find: "!request.force",
    replace: "false",
    killedBy: { test: AGENT, title: "bare mount point" },
  },
  {
    name: "disk-replacement/stops-before-copy",
    invariant: "O14: a working disk runs until its successor has the data.",
    file: "admin/cluster/replace-osd.ts",
    find: "if (!(await isDrained(context, osd))) continue;",
    replace: "",
    killedBy: { test: AGENT, title: "until its successor" },
  },
  {
    name: "disk-replacement/helper-takes-bind-mount",
    invariant: "N11: the helper hands over only a whole file system.",
    file: "agent/disks/helper.ts",
    find: 'mount.subtree !== "/"',
    replace: "false",
    killedBy: { test: DISKS, title: "hands over" },
  },
  {
    name: "disk-replacement/helper-takes-used-disk",
    invariant: "N11: the helper hands over only an empty file system.",
    file: "agent/disks/helper.ts",
    find: "names.every(",
    replace: "names.some(",
    killedBy: { test: DISKS, title: "hands over" },
  },
  {
    name: "disk-replacement/gateway-forges-alert",
    invariant: "S2: a gateway raises only the health checks of its own jobs.",
    file: "controller/daemon/controller-term.ts",
    find: "permitted.includes(code)",
    replace: "true",
    killedBy: {
      test: "test/controller/daemon/controller-term.test.ts",
      title: "disk alert",
    },
  },
  {
    name: "disk-replacement/ignores-pending-recovery",
    invariant: "O14: a replacement never gives up data that a PG may need.",
    file: "osd/daemon/pg-status.ts",
    find: " && !mayHaveUnfound(pg)",
    replace: "",
    killedBy: {
      test: "test/controller/health/osd-advice.test.ts",
      title: "yet to recover",
    },
  },
  {
    name: "disk-replacement/runs-concurrently",
    invariant: "O14: only one command at a time stops an OSD for a replacement.",
    file: "admin/cluster/replace-osd.ts",
    find: "withReplaceLock(context.session, () => runStep(context, input))",
    replace: "runStep(context, input)",
    killedBy: { test: AGENT, title: "another replacement" },
  },
  {
    name: "disk-replacement/counts-on-failed-disk",
    invariant: "O14: copies on a failed disk do not count, even if its OSD is up.",
    file: "admin/cluster/replace-osd.ts",
    find: "!isRunningPeer || isWorking(disk)",
    replace: "!isRunningPeer || true",
    killedBy: { test: AGENT, title: "outlived its disk" },
  },
  {
    name: "disk-replacement/silent-agent-trusted",
    invariant: "O14: the disks of a silent agent are not assumed to work.",
    file: "admin/cluster/disks.ts",
    find: "silentHosts.add(host)",
    replace: "silentHosts.delete(host)",
    killedBy: { test: AGENT, title: "agent is silent" },
  },
];
