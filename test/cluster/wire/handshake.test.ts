import { createHmac } from "node:crypto";
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES, toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { type Frame, TRANSPORT_FRAMES } from "../../../cluster/wire/frame.ts";
import {
  HandshakeAcceptor,
  HandshakeError,
  type HandshakeIdentity,
  HandshakeInitiator,
  type HandshakeSession,
} from "../../../cluster/wire/handshake.ts";
import { frameOf, nonce } from "./handshake-fixture.ts";

const KEY = new Uint8Array(32).fill(0x4b);
const OSD: HandshakeIdentity = {
  name: peerName("osd.3"),
  clusterKey: KEY,
  minVersion: 1,
  maxVersion: 2,
  features: ["crc", "zip"],
  requiredFeatures: [],
};
const MON: HandshakeIdentity = { ...OSD, name: peerName("mon.0"), features: ["crc", "trace"] };

function initiator(changes: Partial<HandshakeIdentity> = {}, expected?: string) {
  const expectedPeer = expected === undefined ? undefined : peerName(expected);
  return new HandshakeInitiator({ ...OSD, ...changes }, nonce(1), expectedPeer);
}

function acceptor(changes: Partial<HandshakeIdentity> = {}) {
  return new HandshakeAcceptor({ ...MON, ...changes }, nonce(2));
}

/** A man-in-the-middle modification of a frame. */
type Tamper = (frame: Frame) => Frame;

interface Exchange {
  readonly frames: Frame[];
  readonly initiatorSession?: HandshakeSession | undefined;
  readonly acceptorSession?: HandshakeSession | undefined;
}

function runHandshake(
  client: HandshakeInitiator,
  server: HandshakeAcceptor,
  tamper: Tamper = (frame) => frame,
): Exchange {
  const frames: Frame[] = [];
  const transmit = (chunks: readonly Uint8Array[]): Frame => {
    const frame = tamper(frameOf(chunks));
    frames.push(frame);
    return frame;
  };
  const challenge = server.receive(transmit(client.start()));
  const proof = client.receive(transmit(challenge.send));
  const welcome = server.receive(transmit(proof.send));
  const last = client.receive(transmit(welcome.send));
  expect([challenge.session, proof.session, last.send]).toEqual([undefined, undefined, []]);
  return { frames, initiatorSession: last.session, acceptorSession: welcome.session };
}

function failureOf(act: () => unknown): HandshakeError {
  try {
    act();
  } catch (error) {
    if (error instanceof HandshakeError) return error;
    throw error;
  }
  throw new Error("expected a HandshakeError");
}

/** Returns the reason in the REFUSED frame, as the peer reads it. */
function reasonSent(error: HandshakeError): string {
  const frame = frameOf(error.send ?? []);
  expect(frame.type).toBe(TRANSPORT_FRAMES.REFUSED);
  const peer = initiator();
  peer.start();
  return failureOf(() => peer.receive(frame)).message.replace("peer refused: ", "");
}

function flipped(bytes: Uint8Array, at: number): Uint8Array {
  const changed = bytes.slice();
  changed[at] = (bytes[at] ?? 0) ^ 1;
  return changed;
}

function frameWith(type: number, control: Uint8Array = EMPTY_BYTES): Frame {
  const header = { flags: 0, correlation: 0, timeoutMs: 0 };
  return { ...header, type, control, payload: EMPTY_BYTES };
}

describe("two peers", () => {
  test("authenticate each other and agree on the highest version and the common features", () => {
    const { initiatorSession, acceptorSession } = runHandshake(
      initiator({ maxVersion: 5 }, "mon.0"),
      acceptor({ minVersion: 2, maxVersion: 3 }),
    );
    const agreed = { version: 3, features: new Set(["crc"]) };
    expect(initiatorSession).toEqual({ peer: "mon.0", ...agreed });
    expect(acceptorSession).toEqual({ peer: "osd.3", ...agreed });
  });

  test("exchange the golden bytes", () => {
    const { frames } = runHandshake(initiator({ features: ["a"] }), acceptor({ features: [] }));
    expect(frames.map(({ type, control }) => [type, toHex(control)])).toEqual([
      [1, `01${"050000006f73642e33"}01000200${"010000000100000061"}00000000${hello(1)}`],
      [2, `01${"050000006d6f6e2e30"}01000200${"00000000"}00000000${hello(2)}0200`],
      [3, `0120000000${macOf("kelp handshake 1, initiator\n", frames)}`],
      [4, `0120000000${macOf("kelp handshake 1, acceptor\n", frames)}`],
    ]);
  });

  test("connect without an expected peer name", () => {
    expect(runHandshake(initiator(), acceptor()).initiatorSession?.peer).toBe("mon.0");
  });

  test("can advertise the maximum number of features", () => {
    const features = Array.from({ length: 64 }, (_, index) => `feature-${index}`);
    const { initiatorSession } = runHandshake(initiator({ features }), acceptor({ features }));
    expect(initiatorSession?.features.size).toBe(64);
  });
});

describe("the acceptor rejects", () => {
  test.each<[string, Partial<HandshakeIdentity>, Partial<HandshakeIdentity>, string]>([
    [
      "an older peer",
      { minVersion: 1, maxVersion: 1 },
      { minVersion: 2, maxVersion: 3 },
      "no common protocol version: local supports versions 2-3, peer supports version 1; upgrade the older Kelp build",
    ],
    [
      "a newer peer",
      { minVersion: 4, maxVersion: 6 },
      { minVersion: 2, maxVersion: 2 },
      "no common protocol version: local supports version 2, peer supports versions 4-6; upgrade the older Kelp build",
    ],
    [
      "a peer that lacks a required feature",
      {},
      { requiredFeatures: ["crc", "trace"] },
      "peer lacks required features: trace",
    ],
    [
      "a peer that requires an unsupported feature",
      { requiredFeatures: ["zip", "crc"] },
      {},
      "peer requires unsupported features: zip",
    ],
  ])("%s, and sends the reason", (_what, client, server, reason) => {
    const hello = frameOf(initiator(client).start());
    const error = failureOf(() => acceptor(server).receive(hello));
    expect([error.message, reasonSent(error)]).toEqual([reason, reason]);
  });

  test("a peer with a different key, with a generic reason", () => {
    const client = initiator({ clusterKey: nonce(9) });
    const error = failureOf(() => runHandshake(client, acceptor()));
    expect(reasonSent(error)).toBe("authentication failed: cluster key mismatch");
  });

  test("its own nonce", () => {
    const reflector = new HandshakeInitiator(OSD, nonce(2));
    const error = failureOf(() => acceptor().receive(frameOf(reflector.start())));
    expect(error.message).toBe("peer reflected the local nonce");
  });

  test("a replayed proof", () => {
    const recorded = runHandshake(initiator(), acceptor()).frames;
    const again = new HandshakeAcceptor(MON, nonce(3));
    again.receive(recorded[0] as Frame);
    expect(failureOf(() => again.receive(recorded[2] as Frame)).message).toMatch(
      /authentication failed/,
    );
  });

  test("a second attempt after an invalid proof", () => {
    const server = acceptor();
    const client = initiator();
    const proof = frameOf(
      client.receive(frameOf(server.receive(frameOf(client.start())).send)).send,
    );
    failureOf(() => server.receive({ ...proof, control: flipped(proof.control, 10) }));
    expect(failureOf(() => server.receive(proof)).message).toMatch(/no handshake in progress/);
  });
});

describe("the initiator rejects", () => {
  test("a peer with an unexpected name", () => {
    const error = failureOf(() => runHandshake(initiator({}, "mon.1"), acceptor()));
    expect(reasonSent(error)).toMatch(/mon\.1\b.*mon\.0\b/);
  });

  test("a reflected proof", () => {
    const client = initiator();
    const proof = client.receive(frameOf(acceptor().receive(frameOf(client.start())).send));
    const { control } = frameOf(proof.send);
    const error = failureOf(() => client.receive(frameWith(TRANSPORT_FRAMES.WELCOME, control)));
    expect(error.message).toMatch(/authentication failed/);
  });

  test("a reflected nonce", () => {
    const client = initiator();
    client.start();
    const reflector = new HandshakeAcceptor(MON, nonce(1));
    const hello = frameOf(new HandshakeInitiator(OSD, nonce(7)).start());
    const error = failureOf(() => client.receive(frameOf(reflector.receive(hello).send)));
    expect(error.message).toBe("peer reflected the local nonce");
  });

  test("a version downgrade", () => {
    const lower: Tamper = (frame) => {
      if (frame.type !== TRANSPORT_FRAMES.CHALLENGE) return frame;
      const control = frame.control.slice();
      control[control.byteLength - 2] = 1;
      return { ...frame, control };
    };
    expect(failureOf(() => runHandshake(initiator(), acceptor(), lower)).message).toMatch(
      /version 1 /,
    );
  });

  test("a REFUSED frame, reporting its reason", () => {
    const refused = failureOf(() =>
      acceptor({ minVersion: 2, maxVersion: 3 }).receive(helloOfVersion1()),
    );
    const client = initiator({ maxVersion: 1 });
    client.start();
    const error = failureOf(() => client.receive(frameOf(refused.send ?? [])));
    expect(error.message).toMatch(
      /^peer refused: no common protocol version: local supports versions 2-3/,
    );
    expect(error.send).toBeUndefined();
  });

  test.each([
    ["with control characters", "\u001b[2J"],
    ["that is too long", "x".repeat(257)],
  ])("a reason %s, to prevent log injection", (_what, text) => {
    const client = initiator();
    client.start();
    const body = Uint8Array.from([1, text.length & 0xff, text.length >> 8, 0, 0, ...utf8(text)]);
    const error = failureOf(() => client.receive(frameWith(TRANSPORT_FRAMES.REFUSED, body)));
    expect(error.message).toBe("malformed handshake frame");
  });
});

describe("out-of-order frames fail the handshake:", () => {
  const { REFUSED: _refused, ...others } = TRANSPORT_FRAMES;
  const types = [...Object.values(others), 0x0100];

  test.each(types.filter((type) => type !== TRANSPORT_FRAMES.HELLO))(
    "%i to a new acceptor",
    (type) => {
      failureOf(() => acceptor().receive(frameWith(type)));
    },
  );

  test.each(types.filter((type) => type !== TRANSPORT_FRAMES.CHALLENGE))(
    "%i to an initiator that waits for a challenge",
    (type) => {
      const client = initiator();
      client.start();
      failureOf(() => client.receive(frameWith(type)));
    },
  );

  test("anything to an initiator that has not started", () => {
    const challenge = acceptor().receive(helloOfVersion1()).send;
    failureOf(() => initiator().receive(frameOf(challenge)));
  });

  test("anything after success", () => {
    const client = initiator();
    const server = acceptor();
    const { frames } = runHandshake(client, server);
    for (const frame of frames) {
      failureOf(() => client.receive(frame));
      failureOf(() => server.receive(frame));
    }
  });
});

test("tampering with any byte of any message is detected", () => {
  for (let message = 0; message < 4; message++) {
    const size = runHandshake(initiator(), acceptor()).frames[message]?.control.byteLength ?? 0;
    expect(size).toBeGreaterThan(0);
    for (let at = 0; at < size; at++) {
      let count = 0;
      const tamper: Tamper = (frame) => {
        const hit = count === message;
        count += 1;
        return hit ? { ...frame, control: flipped(frame.control, at) } : frame;
      };
      failureOf(() => runHandshake(initiator(), acceptor(), tamper));
    }
  }
});

describe("an invalid identity fails an assertion:", () => {
  const many = Array.from({ length: 65 }, (_, index) => `f${index}`);
  const long = Array.from({ length: 64 }, (_, index) => `${index}`.padStart(32, "f"));
  test.each<[string, Partial<HandshakeIdentity>]>([
    ["a short key", { clusterKey: new Uint8Array(31) }],
    ["an empty version range", { minVersion: 3, maxVersion: 2 }],
    ["too many features", { features: many }],
    ["features that do not fit into a frame", { features: long }],
    ["a feature with a space", { requiredFeatures: ["a b"] }],
    ["a feature of 33 characters", { features: ["f".repeat(33)] }],
  ])("%s", (_what, changes) => {
    expect(() => initiator(changes)).toThrow(AssertionError);
    expect(() => acceptor(changes)).toThrow(AssertionError);
  });

  test("a short nonce", () => {
    expect(() => new HandshakeAcceptor(MON, new Uint8Array(31))).toThrow(AssertionError);
  });
});

function helloOfVersion1(): Frame {
  return frameOf(initiator({ maxVersion: 1 }).start());
}

function hello(byte: number): string {
  return `20000000${`0${byte}`.repeat(32)}`;
}

function macOf(label: string, [hello, challenge]: readonly Frame[]): string {
  const mac = createHmac("sha256", KEY).update(label);
  for (const frame of [hello, challenge]) {
    const control = frame?.control ?? EMPTY_BYTES;
    mac.update(Uint8Array.of(control.byteLength, 0, 0, 0)).update(control);
  }
  return mac.digest("hex");
}
