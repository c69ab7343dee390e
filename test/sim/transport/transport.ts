/**
 * The `transport` scenario: production messengers on simulated TCP streams, under partitions,
 * clogs, resets, pauses, crashes and graceful restarts.
 */
import { peerName } from "../../../cluster/base/ids.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import type { Fault } from "../engine/swarm.ts";
import { TransportChecker } from "./checker.ts";
import { type Load, TransportNode } from "./node.ts";
import type { InjectedBug } from "./protocol.ts";
import { MAX_PAYLOAD_SIZE, type TestMessage } from "./protocol.ts";

/** Streams do not drop or reorder data, and the scenario uses no disks. */
const INJECTED_FAULTS: readonly Fault[] = [
  "crash",
  "pause",
  "partition",
  "clog",
  "reset",
  "wall-jump",
  "slow-network",
  "clock-drift",
];
/** Small segments are paired with small payloads, to bound the number of events. */
const SHAPES = [
  { maxSegmentBytes: 40, maxPayloadSize: 200 },
  { maxSegmentBytes: 1_500, maxPayloadSize: 100_000 },
  { maxSegmentBytes: 64 << 10, maxPayloadSize: MAX_PAYLOAD_SIZE },
] as const;

export function transport(injectedBug: InjectedBug = "none"): Scenario {
  return {
    name: injectedBug === "none" ? "transport" : `transport-${injectedBug}`,
    description:
      injectedBug === "none"
        ? "messengers over simulated streams"
        : `the transport scenario with the bug ${injectedBug}`,
    tolerates: INJECTED_FAULTS,
    build: (simulation) => build(simulation, injectedBug),
  };
}

function build(simulation: Simulation, injectedBug: InjectedBug): Workload {
  const memberCount = simulation.choose("members", 2, 4);
  const clientCount = simulation.choose("clients", 0, 1);
  const shape = SHAPES[simulation.choose("shape", 0, SHAPES.length - 1)] ?? SHAPES[0];
  const load: Load = {
    thinkMsMean: simulation.choose("think ms", 5, 80),
    holdMsMean: simulation.choose("hold ms", 1, 1_000),
    maxPayloadSize: shape.maxPayloadSize,
  };
  const streams = simulation.streamNetwork(shape);
  const checker = new TransportChecker({
    reportViolation: (reason) => simulation.reportViolation(reason),
    nowMs: () => simulation.scheduler.nowMs,
    lastFaultMs: () => streams.lastFaultMs,
    hasPauses: simulation.hasFault("pause"),
  });
  const members = Array.from({ length: memberCount }, (_, index) => peerName(`osd.${index}`));
  const clients = Array.from({ length: clientCount }, (_, index) => peerName(`client.${index}`));
  const allNodes = [...members, ...clients];
  for (const name of allNodes) {
    const isClient = clients.includes(name);
    const peers = (isClient ? members : allNodes).filter((peer) => peer !== name);
    simulation.process<TestMessage>({
      name,
      streams,
      boot: (env) => new TransportNode({ env, checker, peers, isClient, load, injectedBug }).run(),
    });
  }
  return {
    finish: () => checker.heal(),
    isConverged: () => checker.finishedCount === allNodes.length && checker.waitingCount === 0,
    check() {},
  };
}
