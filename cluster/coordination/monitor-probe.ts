/** Probes monitors or ZooKeeper servers with the `srvr` command and diagnoses quorum loss. */

import type { Clock } from "../base/clock.ts";
import { formatQuantity } from "../base/format.ts";
import type { StreamNetwork } from "../net/stream.ts";
import type { Machine } from "../runtime/machine.ts";
import { sendFourLetterWord } from "./four-letter-word.ts";

const NOT_SERVING = "running, but not serving requests";
const NOT_ZOOKEEPER = "not a ZooKeeper server";

export interface MemberReport {
  readonly mode: string;
  readonly zxid: string;
  readonly connections: number;
  readonly outstanding: number;
  readonly nodes: number;
  readonly latencyMs: { readonly min: number; readonly average: number; readonly max: number };
  readonly version: string;
}

/** The result of probing one server: its report, or the reason there is none. */
export interface ProbedMember {
  /** "mon.1", or the address if the server ID is unknown. */
  readonly name: string;
  readonly address: string;
  readonly isObserver?: boolean;
  readonly report?: MemberReport;
  readonly problem?: string;
}

/** Parses a response to `srvr`. Returns a description of the problem if it is not a report. */
export function parseSrvr(response: string): MemberReport | string {
  if (response === "") return "connection closed without a response";
  if (/not currently serving requests/.test(response)) return NOT_SERVING;
  if (/not in the whitelist/.test(response)) return "srvr is not in 4lw.commands.whitelist";
  const lines = response.split("\n");
  const field = (name: string): string | undefined =>
    lines
      .find((line) => line.startsWith(`${name}:`))
      ?.slice(name.length + 1)
      .trim();
  const latency = /^([\d.]+)\/([\d.]+)\/([\d.]+)$/.exec(field("Latency min/avg/max") ?? "");
  const mode = field("Mode");
  if (mode === undefined || latency === null) return NOT_ZOOKEEPER;
  return {
    mode,
    zxid: field("Zxid") ?? "?",
    connections: Number(field("Connections")),
    outstanding: Number(field("Outstanding")),
    nodes: Number(field("Node count")),
    latencyMs: { min: Number(latency[1]), average: Number(latency[2]), max: Number(latency[3]) },
    version: (field("Zookeeper version") ?? "?").split(",")[0] ?? "?",
  };
}

export async function probeMember(
  member: Pick<ProbedMember, "name" | "address">,
  timeoutMs: number,
  network: StreamNetwork,
  clock: Clock,
): Promise<ProbedMember> {
  const response = await sendFourLetterWord(member.address, "srvr", { clock, network, timeoutMs });
  const closeReason = "text" in response ? response.closeReason : undefined;
  if (isTlsFailure(closeReason)) return { ...member, problem: closeReason };
  const report = "text" in response ? parseSrvr(response.text) : response.problem;
  return typeof report === "string" ? { ...member, problem: report } : { ...member, report };
}

/** Whether either side refused TLS. Matches error texts from cluster/net and cluster/auth. */
export function isTlsFailure(reason: string | undefined): reason is string {
  const pattern =
    /refused by the server|rejected the server|TLS handshake failed| alert |expired at/;
  return reason !== undefined && pattern.test(reason);
}

/** Describes the first server that could not be probed because of TLS, if there is one. */
export function describeTlsFailure(members: readonly ProbedMember[]): string | undefined {
  const member = members.find(({ problem }) => isTlsFailure(problem));
  return member && `cannot connect to ${member.address}: ${member.problem}`;
}

/** True if the server responded, whether or not it is part of a quorum. */
export function isRunning({ report, problem }: ProbedMember): boolean {
  return report !== undefined || problem === NOT_SERVING;
}

function hasTimedOut({ problem = "" }: ProbedMember): boolean {
  return /^no (?:connection|response) within/.test(problem);
}

/**
 * True if the server did not respond although its port is open. The kernel keeps accepting
 * connections for a suspended process.
 */
export async function isHung(
  member: ProbedMember,
  timeoutMs: number,
  { clock, network }: Machine,
): Promise<boolean> {
  if (!hasTimedOut(member)) return false;
  const timeout = new AbortController();
  const timer = clock.after(timeoutMs, () => timeout.abort());
  try {
    const stream = await network.connect(member.address, timeout.signal);
    stream.destroy();
    return true;
  } catch {
    return false;
  } finally {
    timer.cancel();
  }
}

/** Explains why there is no quorum. Returns undefined if a majority is serving requests. */
export function describeQuorumLoss(servers: readonly ProbedMember[]): string | undefined {
  const voters = servers.filter(
    ({ isObserver, report }) => !isObserver && report?.mode !== "observer",
  );
  const members = voters.length > 0 ? voters : servers;
  const majority = Math.floor(members.length / 2) + 1;
  const serving = members.filter(
    ({ report }) => report !== undefined && report.mode !== "read-only",
  );
  if (serving.length >= majority) return undefined;
  // A server that refuses this client may well be in a quorum.
  const tlsFailure = describeTlsFailure(members);
  if (tlsFailure !== undefined) return tlsFailure;
  const down = members.filter((member) => !isRunning(member));
  const runningCount = members.length - down.length;
  const running = `${runningCount} of ${formatQuantity(members.length, "member")} running`;
  const silent = down.filter(hasTimedOut);
  const stopped = down.filter((member) => !hasTimedOut(member));
  const advice = [
    ...(stopped.length > 0 ? [`start ${joinNames(stopped)}`] : []),
    ...(silent.length > 0 ? [`no response from ${joinNames(silent)} (down or overloaded)`] : []),
  ];
  return runningCount < majority
    ? `quorum lost: ${running}, ${majority} required; ${advice.join("; ")}`
    : `no quorum: ${running}, but no leader is elected yet; check the monitor logs`;
}

export function joinNames(members: readonly ProbedMember[]): string {
  return members.map(({ name }) => name).join(", ");
}
