/** Test fixture: small OSD maps, and controllers that publish them to a fake ZooKeeper. */
import { randomBytes } from "node:crypto";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { osdId, peerName } from "../../../cluster/base/ids.ts";
import { type Log, SILENT_LOG } from "../../../cluster/base/log.ts";
import { initCluster } from "../../../cluster/coordination/cluster-node.ts";
import type { LeaderTerm } from "../../../cluster/coordination/guarded-write.ts";
import { createAclPolicy, openCoordinator } from "../../../cluster/coordination/identity.ts";
import { MapPublisher, type Publication } from "../../../cluster/coordination/map-publisher.ts";
import { readNewestMap } from "../../../cluster/coordination/map-reader.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import { ALL_FEATURES } from "../../../cluster/map/features.ts";
import { diffMaps, toIncremental } from "../../../cluster/map/incremental.ts";
import { NEW_OSD } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { selectUndoEntries } from "../../../cluster/map/undo.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { LeaderElection } from "../../../cluster/zookeeper/recipe/leader-election.ts";
import { GatedNetwork } from "../../harness/gated-network.ts";
import { ADDRESSES, ClientFixture } from "../zookeeper/client/client-fixture.ts";

export const KEYRING = new Keyring(new Uint8Array(32).fill(7));
export const ACL = createAclPolicy(KEYRING)(PATHS.map);

/** Returns the next epoch, with one OSD's host changed. `size` pads the host name. */
export function changeHost(map: OsdMap, { osd = 0, host = "a", size = 0 } = {}): Publication {
  const name = `${host}${"x".repeat(size)}`;
  const osds = new Map(map.osds).set(osdId(osd), { ...NEW_OSD, host: name });
  return publicationOf(map, { ...map, osds, features: ALL_FEATURES }, `osd.${osd} is on ${host}`);
}

export function publicationOf(map: OsdMap, draft: OsdMap, what: string): Publication {
  const edit = assertDefined(diffMaps(map, draft), "a change");
  const { epoch, digest } = edit.map;
  return {
    map: edit.map,
    record: {
      epoch,
      wallMs: 1000 + epoch,
      controller: "c",
      causes: [{ author: "admin", what }],
      requests: [],
      entries: toIncremental(edit.changes),
      digest,
    },
    undo: { epoch, undoEntries: selectUndoEntries(edit.changes) },
  };
}

/** Toggles the noout flag, a change that has a non-empty undo record. */
export function toggleNoout(map: OsdMap): Publication {
  const flags = new Set(map.flags);
  if (!flags.delete("noout")) flags.add("noout");
  return publicationOf(map, { ...map, flags }, "noout");
}

export interface Controller {
  readonly client: ZooKeeperClient;
  readonly election: LeaderElection;
  readonly term: LeaderTerm;
  readonly publisher: MapPublisher;
  /** The last map that this controller knows of. */
  map: OsdMap;
}

interface ConnectOptions {
  readonly keyring?: Keyring;
  readonly renews?: boolean;
}

export class MapFixture extends ClientFixture {
  /** Logged warnings and errors, such as "warn: ...". */
  readonly logLines: string[] = [];
  readonly log: Log = {
    ...SILENT_LOG,
    error: (message) => this.logLines.push(`error: ${message}`),
    warn: (message) => this.logLines.push(`warn: ${message}`),
  };
  readonly #clientNetworks = new Map<ZooKeeperClient, GatedNetwork>();
  #connectCount = 0;

  static async start(seed = 1): Promise<MapFixture> {
    const fixture = new MapFixture(seed, 10_000);
    await fixture.start(...ADDRESSES);
    const client = fixture.connect();
    await fixture.until(initCluster(client, { id: "1", wallMs: 5 }));
    await fixture.until(client.close());
    return fixture;
  }

  connect({ keyring = KEYRING, renews = true }: ConnectOptions = {}): ZooKeeperClient {
    this.#connectCount += 1;
    const network = new GatedNetwork(this.network.host(peerName(`client.t${this.#connectCount}`)));
    const client = openCoordinator({
      randomBytes: REAL_MACHINE.randomBytes,
      coordinator: ADDRESSES.join(","),
      keyring,
      clock: this.clock,
      network,
      seed: this.#connectCount,
      renews,
    });
    this.#clientNetworks.set(client, network);
    return client;
  }

  /** Returns the client's network. Closing it partitions the client from all servers. */
  networkOf(client: ZooKeeperClient): GatedNetwork {
    return assertDefined(this.#clientNetworks.get(client), "the client's network");
  }

  /** Joins the election, waits to win it, and reads the map. */
  async controller({ checkpointEpochs = 500, renews = true } = {}): Promise<Controller> {
    const client = this.connect({ renews });
    const election = new LeaderElection({
      client,
      path: PATHS.controller,
      id: `c${this.#connectCount}`,
      address: utf8("here"),
      onRole: () => {},
    });
    await this.untilTrue(() => election.role === "leading");
    const newest = await this.until(readNewestMap(client));
    const term = { client, check: assertDefined(election.check(), "the leader's check") };
    const options = { ...term, newest, acl: ACL, log: this.log, randomBytes, checkpointEpochs };
    return { client, election, term, publisher: new MapPublisher(options), map: newest.map };
  }

  /** Expires the controller's session and takes it out of the election. */
  async depose({ client, election }: Controller): Promise<void> {
    this.server.expire(client.sessionId);
    await this.until(election.stop());
  }

  /** Publishes `count` epochs. */
  async publish(controller: Controller, count: number, size = 0): Promise<void> {
    for (let index = 0; index < count; index++) {
      const host = `h${controller.map.epoch}-`;
      const publication = changeHost(controller.map, { osd: index % 5, host, size });
      const outcome = await this.until(controller.publisher.publish(publication));
      if (outcome !== "published") throw new Error(`epoch ${publication.map.epoch}: ${outcome}`);
      controller.map = publication.map;
      await this.until(controller.publisher.idle());
    }
  }
}
