/**
 * Turns the measurements of `kelp doctor` (see survey.ts) into findings, each with its fix. It does
 * no I/O.
 *
 * A check that yields an "unchecked" finding for a missing measurement is "incomplete", never "ok".
 * docs/reference/diagnostics.md lists the codes and thresholds.
 */
import { describeVerifyError } from "../../cluster/auth/tls-policy.ts";
import {
  formatBytes,
  formatCount,
  formatDuration,
  formatQuantity,
  formatTime,
  truncate,
} from "../../cluster/base/format.ts";
import { isManagedPath } from "../../cluster/message/disk.ts";
import { describeEndOfLife } from "../../cluster/runtime/node-support.ts";
import type { Diagnosis, Finding } from "../view/diagnosis.ts";
import { addressOn, type HostSurvey, LOCAL_HOST, type Survey } from "./survey.ts";

/**
 * The tolerated clock offset: far below MAX_CLOCK_SKEW_MS, but far above the error of working NTP.
 */
const MAX_OFFSET_MS = 2_000;
const MIN_OPEN_FILES = 8_192;
const MIN_MEMORY_BYTES = 256 << 20;
const MIN_FREE_BYTES = 1 << 30;
/** The tolerated median time of a synced write. An idle hard disk needs 10 to 40 ms. */
const MAX_SYNC_MS = 100;
const MAX_FINDINGS = 50;
const MAX_TEXT_LENGTH = 500;

const RETRY = "Fix the other problems, and run kelp doctor again.";
const ENABLE_NTP =
  "Install an NTP client on that host, such as chrony, and run timedatectl set-ntp true.";

/** Yields the findings of one check, and returns a summary of what was measured. */
type Check = Generator<Finding, string>;

const findingOf =
  (level: Finding["level"]) =>
  (code: string, subject: string, text: string, fix: string): Finding => ({
    code,
    level,
    subject,
    text: truncate(text, MAX_TEXT_LENGTH),
    fix,
  });
const problem = findingOf("problem");
const note = findingOf("note");
const unchecked = (subject: string, text: string, fix = RETRY) =>
  findingOf("unchecked")("NOT_CHECKED", subject, text, fix);

const CHECKS = {
  cluster: checkCluster,
  clocks: checkClocks,
  ports: checkPorts,
  limits: checkLimits,
  runtime: checkRuntime,
  disks: checkDisks,
  certificates: checkCertificates,
  endpoint: checkEndpoint,
  backups: checkBackups,
  setup: checkSetup,
};

/** Health checks are reported under "cluster", except for these. */
const HEALTH_TOPICS: Readonly<Record<string, keyof typeof CHECKS>> = {
  CLOCK_SKEW: "clocks",
  GATEWAY_CLOCK_SKEW: "clocks",
  OSD_UNREACHABLE: "ports",
  DISK_FAILED: "disks",
  DISK_UNMOUNTED: "disks",
  DISK_FAILING: "disks",
  CERTIFICATE_EXPIRING: "certificates",
  ENDPOINT_PORT: "endpoint",
  ENDPOINT_CERTIFICATE: "endpoint",
  ADDRESS_UNAVAILABLE: "endpoint",
  ADDRESS_DEGRADED: "endpoint",
  SNAPSHOT_STALE: "backups",
  CATALOG_BACKUP_STALE: "backups",
  BACKUP_STALE: "backups",
  BACKUP_KEY_UNSAVED: "backups",
  REPLICATION_DELAYED: "backups",
};

export function diagnose(survey: Survey, wallMs: number): Diagnosis {
  const health = survey.cluster.value?.health.value?.checks ?? [];
  const checks = Object.entries(CHECKS).map(([name, run]) => {
    const fromHealth = health
      .filter(({ code, isMuted }) => !isMuted && topicOf(code) === name)
      .map(({ code, summary }) =>
        problem(code, "cluster", summary, "Follow the advice of kelp health --detail."),
      );
    const { findings, summary } = runToEnd(run(survey, wallMs));
    return { name, ...summarizeFindings([...fromHealth, ...findings], summary) };
  });
  return { checks };
}

function topicOf(healthCode: string): keyof typeof CHECKS {
  return HEALTH_TOPICS[healthCode] ?? "cluster";
}

function runToEnd(check: Check): { findings: Finding[]; summary: string } {
  const findings: Finding[] = [];
  for (;;) {
    const step = check.next();
    if (step.done) return { findings, summary: step.value };
    findings.push(step.value);
  }
}

/** Derives the status of a check, and keeps its most serious findings. */
function summarizeFindings(all: readonly Finding[], summary: string) {
  const problems = all.filter(({ level }) => level === "problem");
  const gaps = all.filter(({ level }) => level === "unchecked");
  const notes = all.filter(({ level }) => level === "note");
  let status: Diagnosis["checks"][number]["status"] = "ok";
  if (problems.length > 0) status = "problem";
  else if (gaps.length > 0) status = "incomplete";
  const findings = [...problems, ...gaps, ...notes].slice(0, MAX_FINDINGS);
  const omittedCount = all.length - findings.length;
  const omitted = omittedCount > 0 ? `; ${omittedCount} findings omitted` : "";
  return { status, summary: summary + omitted, findings };
}

/** Yields an "unchecked" finding for each gap in the hosts' reports, to make a check incomplete. */
function* listUnreported({ hosts, hostListError }: Survey): Generator<Finding> {
  for (const { name, report } of hosts)
    if (!report) yield unchecked(name, "no report from its agent");
  if (hostListError) yield unchecked("cluster", "the list of hosts is unknown");
  else if (hosts.length === 0)
    yield unchecked("cluster", "this needs host agents", "Rely on kelp health and the metrics.");
}

function* checkCluster({ cluster, hosts, hostListError }: Survey): Check {
  if (cluster.error !== undefined) {
    const fix = "Run kelp monitor ls, and start the monitors that are down.";
    yield problem("NO_QUORUM", "cluster", cluster.error.split("\n")[0] ?? "", fix);
  } else if (cluster.value.health.error !== undefined) {
    const fix = "Check the monitors' logs, and that this machine can reach the controller's port.";
    yield problem("NO_CONTROLLER", "cluster", cluster.value.health.error, fix);
  }
  if (hostListError)
    yield unchecked("cluster", hostListError, "Run kelp doctor on each monitor's host.");
  for (const { name, address, error } of hosts) {
    if (error === undefined) continue;
    const peer = hosts.find(({ ports }) => ports.get(address) === "open");
    const fix = peer
      ? `${peer.name} can connect to ${address}. Check the firewall, the clock and log/agent.log on ${name}. If its credential is expired or revoked, rejoin it with kelp host replace ${name}.`
      : `Check that ${name} is on and that its firewall allows ${address}. Start Kelp there with kelp agent --detach.`;
    const text = `its agent does not respond (${error})`;
    yield problem("AGENT_UNREACHABLE", name, text, name === LOCAL_HOST ? "Run kelp up." : fix);
  }
  const count = hosts.filter(({ report }) => report).length;
  return hosts.length === 0
    ? "no host agents"
    : `${count} of ${formatQuantity(hosts.length, "host")} responded`;
}

/** The clock of the machine that ran the survey. All offsets are relative to it. */
const OWN_CLOCK = { name: "this machine", offsetMs: 0, errorMs: 0, hasNtp: false };
type NamedClock = typeof OWN_CLOCK;

/**
 * Returns the median clock of the hosts with NTP, or else of all hosts. This machine breaks a tie,
 * and wins against a single clock without NTP.
 */
function chooseReference(clocks: readonly NamedClock[]): NamedClock {
  const withNtp = clocks.filter(({ hasNtp }) => hasNtp);
  if (withNtp.length === 0 && clocks.length === 1) return OWN_CLOCK;
  const voters = withNtp.length > 0 ? withNtp : [...clocks];
  if (voters.length % 2 === 0) voters.push(OWN_CLOCK);
  voters.sort((left, right) => left.offsetMs - right.offsetMs);
  return voters[Math.floor(voters.length / 2)] ?? OWN_CLOCK;
}

function* checkClocks(survey: Survey): Check {
  const samples = survey.hosts.flatMap(({ name, clock, report }) => {
    const hasNtp = report?.isClockSynchronized === true;
    return clock && Number.isFinite(clock.offsetMs) ? { name, hasNtp, ...clock } : [];
  });
  const median = chooseReference(samples);
  for (const { name, offsetMs, errorMs } of [...samples, OWN_CLOCK]) {
    const skewMs = offsetMs - median.offsetMs;
    if (Math.abs(skewMs) <= MAX_OFFSET_MS + errorMs + median.errorMs) continue;
    const text = `its clock is ${formatDuration(Math.abs(skewMs))} ${skewMs > 0 ? "ahead of" : "behind"} ${median.name}`;
    yield problem("CLOCK_OFFSET", name, text, ENABLE_NTP);
  }
  for (const { name, report } of survey.hosts) {
    if (!report?.isJoined) continue;
    if (report.isClockSynchronized === undefined)
      yield unchecked(name, "timedatectl reports no NTP status", "Check that an NTP client runs.");
    else if (!report.isClockSynchronized)
      yield problem("CLOCK_NOT_SYNCHRONIZED", name, "NTP does not set its clock", ENABLE_NTP);
  }
  yield* listUnreported(survey);
  return `${formatQuantity(samples.length, "clock")} read`;
}

function* checkPorts(survey: Survey): Check {
  const { hosts } = survey;
  let count = 0;
  for (const host of hosts) {
    yield* checkListeners(host, hosts);
    const skipped = [...host.ports.values()].filter((outcome) => outcome === undefined).length;
    if (skipped > 0) yield unchecked(host.name, `no result for ${formatQuantity(skipped, "port")}`);
    count += host.ports.size - skipped;
  }
  yield* listUnreported(survey);
  return `${formatQuantity(count, "connection")} tried`;
}

/** A host's connection to its own port distinguishes a stopped daemon from a firewall. */
function* checkListeners(host: HostSurvey, hosts: readonly HostSurvey[]): Generator<Finding> {
  const listeners = (host.report?.listeners ?? []).map((listener) => {
    const address = addressOn(host, listener.port);
    return { address, localOutcome: host.ports.get(address), ...listener };
  });
  // An outcome is "open" or an error. It is undefined if the probe gave no result.
  const probed = listeners.filter(({ localOutcome }) => localOutcome);
  const closed = probed.filter((each) => each.localOutcome !== "open" && !each.mayBeClosed);
  // Each daemon is reported once. The reversal makes the map keep its first closed port.
  const closedByDaemon = new Map(closed.toReversed().map((each) => [each.name, each]));
  for (const [name, { address, localOutcome }] of closedByDaemon) {
    const text = `${address} accepts no local connection (${localOutcome})`;
    const fix = `Read the end of log/${name}.log in Kelp's directory on ${host.name}.`;
    yield problem("PORT_CLOSED", name, text, fix);
  }
  // In a large cluster, only some of the hosts have probed this one.
  for (const peer of hosts.filter(({ ports }) => ports.has(host.address))) {
    const blocked = probed.filter(({ address, localOutcome }) => {
      const outcome = peer.ports.get(address);
      const hasFailed = outcome !== undefined && outcome !== "open";
      // If the host itself gets the same error, no firewall is to blame.
      return hasFailed && outcome !== localOutcome;
    });
    if (blocked.length === 0) continue;
    const names = blocked.map(({ name, port }) => `${port} (${name})`).join(", ");
    const ports = blocked.map(({ port }) => port).join(",");
    const fix = `Allow TCP from ${peer.name} to ${host.name} on ${ports} in the firewalls of both.`;
    yield problem("PORT_BLOCKED", host.name, `${peer.name} cannot connect to port ${names}`, fix);
  }
}

function* checkLimits(survey: Survey): Check {
  for (const { name, report } of survey.hosts) {
    if (report === undefined) continue;
    const { availableMemoryBytes, freeBytes, maxOpenFiles } = report;
    if (availableMemoryBytes === undefined) {
      yield unchecked(
        name,
        "cannot read its available memory",
        "Check it with the system's tools.",
      );
    } else if (availableMemoryBytes < MIN_MEMORY_BYTES) {
      const text = `only ${formatBytes(availableMemoryBytes)} of memory is available`;
      yield problem("MEMORY_LOW", name, text, "Stop other programs, or add memory.");
    }
    if (freeBytes < MIN_FREE_BYTES) {
      const text = `only ${formatBytes(freeBytes)} is free in Kelp's directory`;
      yield problem("SPACE_LOW", name, text, "Free some space. A monitor stops on a full disk.");
    }
    if (maxOpenFiles === undefined) {
      yield unchecked(name, "cannot read its limit of open files", "Check ulimit -Hn.");
    } else if (maxOpenFiles < MIN_OPEN_FILES) {
      const text = `a daemon may open only ${formatCount(maxOpenFiles)} files`;
      const fix =
        "Raise the hard limit to 1048576 (LimitNOFILE under systemd, otherwise ulimit -Hn). Then stop and start Kelp on that host.";
      yield problem("OPEN_FILES_LOW", name, text, fix);
    }
  }
  yield* listUnreported(survey);
  return "memory, free space and open files";
}

/** An outdated Node is only a note under `kelp up`, which is usually a trial in a clone. */
function* checkRuntime(survey: Survey, wallMs: number): Check {
  const fix = "Install a newer Kelp package, or a newer Node for a clone, and restart Kelp.";
  const versions = new Set<string>();
  for (const { name, report } of survey.hosts) {
    if (report === undefined) continue;
    const version = /Node v([\d.]{1,16})/.exec(report.software)?.[1];
    if (version === undefined) {
      yield unchecked(name, "its agent reports no Node version");
      continue;
    }
    versions.add(`Node ${version}`);
    const text = describeEndOfLife(version, wallMs);
    if (text === undefined) continue;
    const toFinding = report.isJoined ? problem : note;
    yield toFinding("NODE_END_OF_LIFE", name, text, fix);
  }
  yield* listUnreported(survey);
  return [...versions].join(", ") || "unknown";
}

/**
 * Yields the disks that disk encryption does not protect, and the unused ones that are not erased.
 */
function* listExposedDisks({ exposures }: Survey): Generator<Finding> {
  if (exposures?.error !== undefined) yield unchecked("cluster", exposures.error);
  for (const { host, disks } of exposures?.value ?? []) {
    if (disks === undefined) yield unchecked(host, "no report on the encryption of its disks");
    for (const { path, kind } of disks ?? []) {
      if (kind === "unencrypted") {
        const fix = "See docs/how-to/encryption.md#convert-existing-disks.";
        yield problem("DISK_UNENCRYPTED", host, `${path} is not encrypted`, fix);
      } else if (kind === "outdated") {
        const fix = `Finish any key rotation, attach the disk, and run systemctl start kelp-disk-keys on ${host}.`;
        yield problem("DISK_KEY_OUTDATED", host, `an earlier key still opens ${path}`, fix);
      } else if (isManagedPath(path)) {
        const fix = `If you no longer need it, run kelp disk erase ${path} on ${host}.`;
        yield note("DISK_NOT_ERASED", host, `no OSD uses ${path}`, fix);
      }
    }
  }
}

function* checkDisks(survey: Survey): Check {
  const fix =
    "Check that the disk is mounted and has space. Look for errors with dmesg, and for overload with iostat -x. Replace a failing or SMR disk with kelp disk replace.";
  let slowestMs: number | undefined;
  for (const host of survey.hosts) {
    for (const { name, path, medianMs, error } of host.report?.syncs ?? []) {
      const write = `a write to ${path} on ${host.name}`;
      if (error !== undefined) yield problem("SYNC_FAILED", name, `${write} failed: ${error}`, fix);
      else if (medianMs === undefined) yield problem("SYNC_HUNG", name, `${write} hangs`, fix);
      else if (medianMs > MAX_SYNC_MS)
        yield problem("SYNC_SLOW", name, `${write} takes ${formatDuration(medianMs)}`, fix);
      if (medianMs !== undefined) slowestMs = Math.max(slowestMs ?? 0, medianMs);
    }
  }
  yield* listExposedDisks(survey);
  yield* listUnreported(survey);
  return slowestMs === undefined ? "no sync measured" : `slowest sync ${formatCount(slowestMs)} ms`;
}

/**
 * Checks the credentials on the hosts. A health check warns before one expires, but is not enough,
 * because expired credentials can take the controller down.
 */
function* checkCertificates(survey: Survey, wallMs: number): Check {
  let count = 0;
  for (const host of survey.hosts) {
    const fix =
      host.name === LOCAL_HOST
        ? "Run kelp down and kelp up."
        : `Run kelp host replace ${host.name}, and then the command that it prints on that host.`;
    for (const { name, error, expiresMs } of host.report?.credentials ?? host.credentials ?? []) {
      count += 1;
      if (expiresMs === undefined) yield problem("CREDENTIAL_UNUSABLE", name, `${error}`, fix);
      else if (expiresMs < wallMs)
        yield problem("CREDENTIAL_EXPIRED", name, `expired at ${formatTime(expiresMs)} UTC`, fix);
    }
  }
  yield* listUnreported(survey);
  if (!survey.cluster.value?.health.value)
    yield unchecked("cluster", "renewals and client credentials need the controller");
  return `${formatQuantity(count, "certificate")} read`;
}

function* checkEndpoint({ cluster }: Survey): Check {
  const { value, error } = cluster.value?.endpoint ?? { error: "this needs a quorum" };
  if (error !== undefined) {
    yield unchecked("cluster", error);
    return "unknown";
  }
  if (value === undefined) return "none is set";
  const { name, port, addresses, expectedIps, subdomain, verification } = value;
  const fixDns = `Point the DNS records ${name} and *.${name} at ${expectedIps.join(", ") || "the gateways or your proxy"}.`;
  if (addresses.error !== undefined) {
    yield problem("NAME_UNRESOLVED", name, addresses.error, fixDns);
  } else if (expectedIps.some((ip) => !addresses.value.includes(ip))) {
    yield problem("NAME_MISDIRECTED", name, `it resolves to ${addresses.value.join(", ")}`, fixDns);
  } else if (verification.error !== undefined) {
    const fix = `Check kelp endpoint info, and that the firewall allows port ${port}.`;
    yield problem("ENDPOINT_UNREACHABLE", name, verification.error, fix);
  } else if (verification.value !== "valid") {
    const text = `the certificate ${describeVerifyError(verification.value)}`;
    const fix =
      "Install a valid certificate with its full chain, in your proxy or with kelp endpoint set --cert FILE --key FILE.";
    const hasUnknownIssuer = /SELF_SIGNED|^UNABLE_TO_/.test(verification.value);
    yield hasUnknownIssuer
      ? note("ENDPOINT_UNTRUSTED", name, text, `${fix} Ignore this if you use a private CA.`)
      : problem("ENDPOINT_INVALID", name, text, fix);
  }
  if (addresses.value && subdomain.error !== undefined) {
    const text = "bucket subdomains do not resolve, so clients must use path-style requests";
    yield note("SUBDOMAINS_UNRESOLVED", name, text, fixDns);
  }
  return `${name}:${port}`;
}

/** A missing copy is only a note, because the operator may make copies with other tools. */
function* listUnprotected(cluster: Survey["cluster"]): Generator<Finding> {
  const exposed = (cluster.value?.protection.groups ?? [])
    .filter(({ atRisk }) => atRisk > 0)
    .map(({ kind }) => (kind === "cluster" ? "the users and keys" : `some ${kind}s`));
  const text = `Kelp knows of no current off-site copy of ${exposed.join(", ")}`;
  if (exposed.length > 0)
    yield note("NO_OFF_SITE_COPY", "cluster", text, "Run kelp backup status.");
  const advice = "See docs/how-to/manage-backups.md#survive-an-intruder.";
  for (const risk of cluster.value?.protection.risks ?? [])
    yield note("BACKUP_EXPOSED", "cluster", risk, advice);
}

function* checkBackups({ cluster }: Survey): Check {
  yield* listUnprotected(cluster);
  const hasController = cluster.value?.health.value !== undefined;
  const state = hasController ? cluster.value?.snapshots.value : undefined;
  if (state === undefined) yield unchecked("cluster", "this needs the controller");
  if (state === "external")
    yield unchecked("cluster", "the coordinator is not Kelp's monitors", "Back up ZooKeeper.");
  if (state === "off") {
    const text = "users and settings would be lost with the monitors";
    const fix = "Run kelp config set controller snapshot-pool gateway.index.";
    yield problem("SNAPSHOTS_OFF", "cluster", text, fix);
  }
  return `monitor snapshots: ${state ?? "unknown"}`;
}

function* checkSetup({ cluster }: Survey): Check {
  const { value, error } = cluster.value?.reminders ?? { error: "this needs a quorum" };
  if (error !== undefined) yield unchecked("cluster", error);
  for (const { code, text, command } of value ?? []) yield note(code, "cluster", text, command);
  return value ? `${formatQuantity(value.length, "step")} left` : "unknown";
}
