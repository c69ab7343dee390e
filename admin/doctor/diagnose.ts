/**
 * Turns a survey into findings, each with its fix. A check with a missing measurement is
 * "incomplete", never "ok". docs/how-to/doctor.md lists the codes and thresholds.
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
import type { Diagnosis, Finding } from "../view/diagnosis.ts";
import type { EndpointSample } from "./probes.ts";
import { addressOn, type HostSurvey, LOCAL_HOST, type Survey } from "./survey.ts";

/** Far below MAX_CLOCK_SKEW_MS, but far above the error of a working NTP client. */
const MAX_OFFSET_MS = 2_000;
const MIN_OPEN_FILES = 8_192;
const MAX_OPEN_FILES_RATIO = 0.8;
const MIN_MEMORY_BYTES = 256 << 20;
const MIN_FREE_BYTES = 1 << 30;
/** An idle hard disk needs 10 to 40 ms. */
const MAX_SYNC_MS = 100;
const MIN_VALIDITY_MS = 7 * 86_400_000;
const SNAPSHOT_GRACE_MS = 5 * 60_000;
const MAX_FINDINGS = 50;
const MAX_TEXT_LENGTH = 500;

const RETRY = "Fix the other problems, and run kelp doctor again.";
const ENABLE_NTP =
  "Install an NTP client on that host, such as chrony, and run timedatectl set-ntp true.";
const RENEW =
  "Renew it, and install it with kelp endpoint set --cert FILE --key FILE, or in your proxy.";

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
  disks: checkDisks,
  certificates: checkCertificates,
  endpoint: checkEndpoint,
  backups: checkBackups,
};

/** Health checks are reported under "cluster", except for these. */
const HEALTH_TOPICS: Readonly<Record<string, keyof typeof CHECKS>> = {
  CLOCK_SKEW: "clocks",
  GATEWAY_CLOCK_SKEW: "clocks",
  OSD_UNREACHABLE: "ports",
  CERTIFICATE_EXPIRING: "certificates",
  ENDPOINT_CERTIFICATE: "endpoint",
  SNAPSHOT_STALE: "backups",
  CATALOG_BACKUP_STALE: "backups",
};

export function diagnose(survey: Survey, wallMs: number): Diagnosis {
  const health = survey.cluster.value?.health.value?.checks ?? [];
  const checks = Object.entries(CHECKS).map(([name, run]) => {
    const all = health
      .filter(({ code, isMuted }) => !isMuted && (HEALTH_TOPICS[code] ?? "cluster") === name)
      .map(({ code, summary }) =>
        problem(code, "cluster", summary, "Follow the advice of kelp health --detail."),
      );
    const check = run(survey, wallMs);
    let step = check.next();
    for (; !step.done; step = check.next()) all.push(step.value);
    const select = (level: Finding["level"]) => all.filter((each) => each.level === level);
    const [problems, gaps] = [select("problem"), select("unchecked")];
    const status = problems.length > 0 ? "problem" : gaps.length > 0 ? "incomplete" : "ok";
    const findings = [...problems, ...gaps, ...select("note")].slice(0, MAX_FINDINGS);
    const omitted =
      all.length > MAX_FINDINGS ? `; ${all.length - MAX_FINDINGS} findings omitted` : "";
    return { name, status, summary: step.value + omitted, findings } as const;
  });
  return { checks };
}

function* listUnreported({ hosts, hostListError }: Survey): Generator<Finding> {
  for (const { name, report } of hosts)
    if (!report) yield unchecked(name, "no report from its agent");
  if (hostListError) yield unchecked("cluster", "the list of hosts is unknown");
}

function listDaemons({ hosts, daemons }: Survey) {
  return [...hosts.flatMap(({ report }) => report?.daemons ?? []), ...daemons];
}

function* checkCluster({ cluster, hosts, hostListError }: Survey): Check {
  if (cluster.error !== undefined) {
    const fix = "Run kelp quorum status, and start the monitors that are down.";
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
      ? `${peer.name} can connect to ${address}. Check the firewall, the clock and log/agent.log on ${name}.`
      : `Check that ${name} is on and that its firewall allows ${address}. Start Kelp there with systemctl start kelp or kelp agent --detach.`;
    yield problem("AGENT_UNREACHABLE", name, error, name === LOCAL_HOST ? "Run kelp up." : fix);
  }
  const count = hosts.filter(({ report }) => report).length;
  return hosts.length === 0
    ? "no host agents"
    : `${count} of ${formatQuantity(hosts.length, "host")} responded`;
}

const OWN_CLOCK = { name: "this machine", offsetMs: 0, errorMs: 0 };
type NamedClock = typeof OWN_CLOCK;

/**
 * Returns the median clock of the hosts with NTP, or else of all hosts, or else of the daemons.
 * This machine breaks a tie, and wins against a single clock without NTP.
 */
function chooseReference(clocks: readonly NamedClock[], hosts: readonly HostSurvey[]): NamedClock {
  const reports = new Map(hosts.map(({ name, report }) => [name, report]));
  const all = clocks.filter(({ name }) => hosts.length === 0 || reports.has(name));
  const withNtp = all.filter(({ name }) => reports.get(name)?.isClockSynchronized);
  const voters = withNtp.length > 0 || all.length === 1 ? withNtp : all;
  if (voters.length % 2 === 0) voters.push(OWN_CLOCK);
  voters.sort((left, right) => left.offsetMs - right.offsetMs);
  return voters[voters.length >> 1] ?? OWN_CLOCK;
}

function* checkClocks(survey: Survey): Check {
  const samples = [];
  for (const { name, clock } of [...survey.hosts, ...survey.daemons]) {
    if (clock && Number.isFinite(clock.offsetMs)) samples.push({ name, ...clock });
    else if (survey.hosts.length === 0) yield unchecked(name, "cannot read its clock");
  }
  const median = chooseReference(samples, survey.hosts);
  for (const { name, offsetMs, errorMs } of [...samples, OWN_CLOCK]) {
    const skewMs = offsetMs - median.offsetMs;
    if (Math.abs(skewMs) <= MAX_OFFSET_MS + errorMs + median.errorMs) continue;
    const text = `its clock is ${formatDuration(Math.abs(skewMs))} ${skewMs > 0 ? "ahead of" : "behind"} ${median.name}`;
    yield problem("CLOCK_OFFSET", name, text, ENABLE_NTP);
  }
  for (const { name, report } of survey.hosts) {
    if (!report?.isJoined || report.isClockSynchronized) continue;
    yield report.isClockSynchronized === false
      ? problem("CLOCK_NOT_SYNCHRONIZED", name, "NTP does not set its clock", ENABLE_NTP)
      : unchecked(name, "timedatectl reports no NTP status", "Check that an NTP client runs.");
  }
  yield* listUnreported(survey);
  if (survey.hosts.length + survey.daemons.length === 0)
    yield unchecked("cluster", "no daemon was found");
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
  if (hosts.length === 0)
    yield unchecked("cluster", "this needs host agents", "Watch kelp health for OSD_UNREACHABLE.");
  return `${formatQuantity(count, "connection")} tried`;
}

/** A host's connection to its own port distinguishes a stopped daemon from a firewall. */
function* checkListeners(host: HostSurvey, hosts: readonly HostSurvey[]): Generator<Finding> {
  const listeners = (host.report?.listeners ?? []).map((listener) => {
    const address = addressOn(host, listener.port);
    return { address, own: host.ports.get(address), ...listener };
  });
  const closed = listeners.filter(({ own, mayBeClosed }) => own && own !== "open" && !mayBeClosed);
  for (const [name, { address, own }] of new Map(
    closed.toReversed().map((each) => [each.name, each]),
  )) {
    const fix = `Read the end of log/${name}.log in Kelp's directory on ${host.name}.`;
    yield problem("PORT_CLOSED", name, `${address} accepts no local connection (${own})`, fix);
  }
  for (const peer of hosts.filter(({ ports }) => ports.has(host.address))) {
    const blocked = listeners.filter(
      ({ address, own }) => own && ![undefined, "open", own].includes(peer.ports.get(address)),
    );
    if (blocked.length === 0) continue;
    const names = blocked.map(({ name, port }) => `${port} (${name})`).join(", ");
    const ports = blocked.map(({ port }) => port).join(",");
    const fix = `Allow TCP from ${peer.name} to ${host.name} on ${ports} in the firewalls of both.`;
    yield problem("PORT_BLOCKED", host.name, `${peer.name} cannot connect to port ${names}`, fix);
  }
}

function* checkLimits(survey: Survey): Check {
  const daemons = listDaemons(survey);
  for (const { name, report } of survey.hosts) {
    if (report === undefined) continue;
    const { availableMemoryBytes = MIN_MEMORY_BYTES, freeBytes, maxOpenFiles } = report;
    daemons.push({ name: `agent.${name}`, maxOpenFiles });
    if (availableMemoryBytes < MIN_MEMORY_BYTES) {
      const text = `only ${formatBytes(availableMemoryBytes)} of memory is available`;
      yield problem("MEMORY_LOW", name, text, "Stop other programs, or add memory.");
    }
    if (freeBytes < MIN_FREE_BYTES) {
      const text = `only ${formatBytes(freeBytes)} is free in Kelp's directory`;
      yield problem("SPACE_LOW", name, text, "Free some space. A monitor stops on a full disk.");
    }
  }
  for (const { name, error = "not reported", openFiles = 0, maxOpenFiles } of daemons) {
    if (maxOpenFiles === undefined) yield unchecked(name, `cannot read its limits: ${error}`);
    else if (maxOpenFiles < Math.max(MIN_OPEN_FILES, openFiles / MAX_OPEN_FILES_RATIO)) {
      const used = openFiles > 0 ? `, and has ${formatCount(openFiles)} open` : "";
      const fix =
        "Raise the hard limit to 1048576 (LimitNOFILE under systemd, otherwise ulimit -Hn). Then stop and start Kelp on that host.";
      yield problem(
        "OPEN_FILES_LOW",
        name,
        `it may open ${formatCount(maxOpenFiles)} files${used}`,
        fix,
      );
    }
  }
  yield* listUnreported(survey);
  if (listDaemons(survey).length === 0)
    yield unchecked("cluster", "the daemons' metrics ports are unknown");
  const count = daemons.filter(({ maxOpenFiles }) => maxOpenFiles).length;
  return `${formatQuantity(count, "process", "processes")} checked`;
}

function* checkDisks(survey: Survey): Check {
  let slowest: { name: string; medianMs: number } | undefined;
  for (const host of survey.hosts) {
    for (const { name, path, medianMs, error } of host.report?.syncs ?? []) {
      const where = `${path} on ${host.name}`;
      const replace = name.startsWith("osd.")
        ? ` with kelp osd replace ${name.slice("osd.".length)}`
        : "";
      const fix = `Look for disk errors with dmesg. Replace a failing disk${replace}.`;
      if (error !== undefined) {
        yield problem(
          "SYNC_FAILED",
          name,
          `cannot write to ${where}: ${error}`,
          `Check that the disk is mounted and has space. ${fix}`,
        );
      } else if (medianMs === undefined) {
        yield problem("SYNC_HUNG", name, `a write to ${where} has not finished`, fix);
      } else {
        if (medianMs >= (slowest?.medianMs ?? 0)) slowest = { name, medianMs };
        if (medianMs <= MAX_SYNC_MS) continue;
        yield problem(
          "SYNC_SLOW",
          name,
          `a sync of ${where} takes ${formatDuration(medianMs)}`,
          `Check its load with iostat -x, and avoid SMR disks. ${fix}`,
        );
      }
    }
  }
  yield* listUnreported(survey);
  if (survey.hosts.length === 0)
    yield unchecked("cluster", "this needs host agents", "Watch kelp_osd_commit_seconds_total.");
  return slowest
    ? `slowest sync ${formatCount(slowest.medianMs)} ms (${slowest.name})`
    : "no sync measured";
}

function describeExpiry(expiresMs: number, wallMs: number): string {
  return `${expiresMs < wallMs ? "expired" : "expires"} at ${formatTime(expiresMs)} UTC`;
}

function* checkCertificates(survey: Survey, wallMs: number): Check {
  let count = 0;
  for (const host of survey.hosts) {
    const reissue =
      host.name === LOCAL_HOST
        ? "Run kelp down and kelp up."
        : `Run kelp token create --host ${host.name}. On that host, run kelp down and kelp join TOKEN.`;
    for (const { name, error, validity } of host.report?.credentials ?? host.credentials ?? []) {
      count += 1;
      if (validity === undefined) {
        yield problem(
          "CREDENTIAL_UNUSABLE",
          name,
          `${error}`,
          `If you cannot repair the file, reissue it. ${reissue}`,
        );
        continue;
      }
      const { renewalMs, expiresMs } = validity;
      const text = `its certificate ${describeExpiry(expiresMs, wallMs)}`;
      const fix = `Look for "cannot renew" in the logs on ${host.name}.`;
      if (expiresMs < wallMs) yield problem("CREDENTIAL_EXPIRED", name, text, reissue);
      else if ((renewalMs + expiresMs) / 2 < wallMs)
        yield problem("CREDENTIAL_NOT_RENEWED", name, text, fix);
    }
  }
  for (const { name, expiresMs, error } of listDaemons(survey)) {
    if (error && name.startsWith("gateway.")) yield unchecked(name, "cannot read its metrics");
    if (expiresMs === undefined) continue;
    count += 1;
    if (expiresMs - wallMs >= MIN_VALIDITY_MS) continue;
    const text = `its HTTPS certificate ${describeExpiry(expiresMs, wallMs)}`;
    yield problem(
      "HTTPS_EXPIRING",
      name,
      text,
      "Renew the gateway's --tls-cert, or its credential.",
    );
  }
  yield* listUnreported(survey);
  if (!survey.cluster.value?.health.value)
    yield unchecked("cluster", "client credentials need the controller");
  return `${formatQuantity(count, "certificate")} read`;
}

function* checkEndpoint({ cluster }: Survey, wallMs: number): Check {
  const { value, error } = cluster.value?.endpoint ?? { error: "this needs a quorum" };
  if (error !== undefined) yield unchecked("cluster", error);
  if (value === undefined) return error === undefined ? "none is set" : "unknown";
  const { name, port, addresses, expectedIp, subdomain } = value;
  const fix = `Point the DNS records ${name} and *.${name} at ${expectedIp ?? "the gateways or your proxy"}.`;
  if (addresses.error !== undefined) yield problem("NAME_UNRESOLVED", name, addresses.error, fix);
  else if (expectedIp !== undefined && !addresses.value.includes(expectedIp)) {
    yield problem("NAME_MISDIRECTED", name, `it resolves to ${addresses.value.join(", ")}`, fix);
  } else {
    const text = "bucket subdomains do not resolve, so clients must use path-style requests";
    if (subdomain.error !== undefined) yield note("SUBDOMAINS_UNRESOLVED", name, text, fix);
    yield* checkServedCertificate(value, wallMs);
  }
  return `${name}:${port}`;
}

function* checkServedCertificate(
  { name, port, certificate }: EndpointSample,
  wallMs: number,
): Generator<Finding> {
  if (certificate.error !== undefined) {
    const fix = `Check kelp endpoint show, and that the firewall allows port ${port}.`;
    yield problem("ENDPOINT_UNREACHABLE", name, certificate.error, fix);
    return;
  }
  const { coversName, issuedMs, expiresMs, verifyError } = certificate.value;
  if (!coversName) {
    const fix = "Check that the name leads to this cluster, and your proxy's certificate.";
    yield problem("ENDPOINT_WRONG_NAME", name, "the certificate is for another name", fix);
  } else if (expiresMs - wallMs < Math.min(MIN_VALIDITY_MS, (expiresMs - issuedMs) / 4)) {
    yield problem(
      "ENDPOINT_EXPIRING",
      name,
      `the certificate ${describeExpiry(expiresMs, wallMs)}`,
      RENEW,
    );
  } else if (verifyError !== undefined) {
    const fix = "Unless your clients trust a private CA, install the full chain (fullchain.pem).";
    yield note(
      "ENDPOINT_UNTRUSTED",
      name,
      `the certificate ${describeVerifyError(verifyError)}`,
      fix,
    );
  }
}

function* checkBackups({ cluster }: Survey, wallMs: number): Check {
  yield note(
    "EXTERNAL_BACKUPS",
    "cluster",
    "Kelp cannot see your own copies of the data and the cluster key",
    "Keep both elsewhere. Test the key with kelp status --key-file COPY.",
  );
  const { value, error = "this needs a quorum" } = cluster.value?.snapshots ?? {};
  if (value === undefined) yield unchecked("cluster", `cannot list the snapshots: ${error}`);
  else if (value === "external") {
    yield unchecked(
      "cluster",
      "the coordinator is not Kelp's monitors",
      "Back up ZooKeeper itself.",
    );
  } else if (value === "off") {
    const text = "snapshots are off, so users and settings would be lost with the monitors";
    yield problem(
      "SNAPSHOTS_OFF",
      "cluster",
      text,
      "Run kelp config set controller snapshot-pool gateway.index.",
    );
  } else {
    const { pool, intervalMs, newestMs } = value;
    if (wallMs - (newestMs ?? 0) > intervalMs + SNAPSHOT_GRACE_MS) {
      const fix =
        'Check that the pool exists and is writable, and look for "cannot store a snapshot" in the monitors\' logs.';
      yield problem("SNAPSHOT_OVERDUE", "cluster", `pool ${pool} has no recent snapshot`, fix);
    }
    if (newestMs !== undefined) return `last monitor snapshot at ${formatTime(newestMs)} UTC`;
  }
  return "no monitor snapshot found";
}
