/**
 * Opens a connection: the peers exchange names and negotiate a version before any other frame is
 * parsed. I is the initiator and A the acceptor:
 *
 *   I -> A  HELLO      name, supported versions and features, nonce
 *   A -> I  CHALLENGE  the same for A, plus the chosen version
 *
 * Over mutual TLS the handshake ends here, and each peer's certificate must permit its name. In
 * plaintext, which is meant for loopback, both sides then prove that they hold the cluster key:
 *
 *   I -> A  PROOF      HMAC(key, initiator label, HELLO, CHALLENGE)
 *   A -> I  WELCOME    HMAC(key, acceptor label, HELLO, CHALLENGE)
 *
 * - The MACs cover both nonces, which prevents replay. The labels differ, which prevents
 *   reflection.
 * - The MACs cover both opening messages, so a man in the middle cannot downgrade versions or
 *   features or change a name.
 * - The initiator proves itself first, so connecting to a port yields no MAC for an offline attack.
 *
 * Later plaintext frames are checksummed but not authenticated or encrypted.
 */
import { createHmac, timingSafeEqual } from "node:crypto";
import { assert } from "../base/assert.ts";
import { equalBytes } from "../base/bytes.ts";
import { type PeerName, parsePeerName } from "../base/ids.ts";
import { describePrincipal, mayUseName, type Principal } from "../base/principal.ts";
import {
  bytes,
  type Codec,
  checked,
  decode,
  encode,
  list,
  record,
  str,
  type TypeOf,
  u16,
} from "./codec.ts";
import { CodecError } from "./codec-error.ts";
import { encodeFrame, type Frame, type FrameLimits, TRANSPORT_FRAMES } from "./frame.ts";
import { versioned } from "./versioned.ts";

export const HANDSHAKE_LIMITS: FrameLimits = { maxControlSize: 1024, maxPayloadSize: 0 };
export const CLUSTER_KEY_SIZE = 32;
export const NONCE_SIZE = 32;
const MAX_FEATURES = 64;
const MAX_REASON_LENGTH = 256;
const MAC_SIZE = 32;

const INITIATOR_LABEL = "kelp handshake 1, initiator\n";
const ACCEPTOR_LABEL = "kelp handshake 1, acceptor\n";

const nonce = checked(bytes, (raw) => (raw.byteLength === NONCE_SIZE ? raw : undefined));
const feature = checked(str, (text) => (/^[a-z0-9-]{1,32}$/.test(text) ? text : undefined));
const helloFields = {
  name: checked(str, parsePeerName),
  minVersion: u16,
  maxVersion: u16,
  features: list(feature, { max: MAX_FEATURES }),
  requiredFeatures: list(feature, { max: MAX_FEATURES }),
  nonce,
};
const hello = versioned(1, record(helloFields));
const challenge = versioned(1, record({ ...helloFields, version: u16 }));
const mac = checked(bytes, (raw) => (raw.byteLength === MAC_SIZE ? raw : undefined));
const proof = versioned(1, record({ mac }));
/**
 * The reason comes from an unauthenticated peer and is shown to users, so it is limited to short,
 * printable ASCII.
 */
const reason = checked(str, (text) =>
  text.length <= MAX_REASON_LENGTH && /^[ -~]*$/.test(text) ? text : undefined,
);
const rejection = versioned(1, record({ reason }));
/** Input to both MACs. The length prefixes make the encoding unambiguous. */
const transcript = record({ hello: bytes, challenge: bytes });

type Hello = TypeOf<typeof hello>;

/** A connection uses the highest version that both peers support. */
const WIRE_VERSION = 16;
/** Builds that cannot speak this version are refused. See docs/internals/runtime.md. */
const MIN_WIRE_VERSION = 16;

export interface HandshakeIdentity {
  readonly name: PeerName;
  /** Undefined if the process accepts only TLS. */
  readonly clusterKey: Uint8Array | undefined;
  /** During a rotation of the cluster key, an initiator may prove this key instead. */
  readonly otherKey?: Uint8Array | undefined;
  readonly minVersion: number;
  readonly maxVersion: number;
  /** At most 64 names of up to 32 characters from [a-z0-9-], fitting in one handshake frame. */
  readonly features: readonly string[];
  /** Features that the peer must support. */
  readonly requiredFeatures: readonly string[];
}

/** The protocol versions and features of this build. */
export const SUPPORTED_PROTOCOL = {
  minVersion: MIN_WIRE_VERSION,
  maxVersion: WIRE_VERSION,
  features: [],
  requiredFeatures: [],
} as const satisfies Partial<HandshakeIdentity>;

/** The negotiated parameters of a connection. */
export interface HandshakeSession {
  readonly peer: PeerName;
  readonly version: number;
  readonly features: ReadonlySet<string>;
}

export interface HandshakeStep {
  readonly send: Uint8Array[];
  /** Set once the handshake has succeeded. The caller must write `send` before using it. */
  readonly session?: HandshakeSession;
}

/** The handshake failed. The caller writes `send`, if set, and closes the connection. */
export class HandshakeError extends Error {
  override readonly name = "HandshakeError";
  readonly send?: Uint8Array[];

  constructor(message: string, options: { send?: Uint8Array[]; cause?: unknown } = {}) {
    super(message, options);
    if (options.send !== undefined) this.send = options.send;
  }
}

interface PendingSession {
  readonly expectedMac: Uint8Array;
  readonly session: HandshakeSession;
}

type InitiatorState =
  | { readonly step: "new" | "helloSent" | "finished" }
  | ({ readonly step: "proofSent" } & PendingSession);

/** The connecting side of the handshake. */
export class HandshakeInitiator {
  readonly #identity: HandshakeIdentity;
  readonly #expectedPeer: PeerName | undefined;
  readonly #hello: Hello;
  readonly #helloBytes: Uint8Array;
  #state: InitiatorState = { step: "new" };

  constructor(identity: HandshakeIdentity, nonceBytes: Uint8Array, expectedPeer?: PeerName) {
    this.#identity = identity;
    this.#expectedPeer = expectedPeer;
    this.#hello = createHello(identity, nonceBytes);
    this.#helloBytes = encode(hello, this.#hello);
  }

  start(): Uint8Array[] {
    assert(this.#state.step === "new", "handshake already started");
    this.#state = { step: "helloSent" };
    return encodeHandshakeFrame(TRANSPORT_FRAMES.HELLO, this.#helloBytes);
  }

  /** `principal` is the peer that TLS has authenticated, if any. */
  receive(frame: Frame, principal?: Principal): HandshakeStep {
    const state = this.#state;
    this.#state = { step: "finished" }; // The handshake stays finished if the code below throws.
    switch (state.step) {
      case "helloSent":
        return this.#handleChallenge(expectFrame(frame, TRANSPORT_FRAMES.CHALLENGE), principal);
      case "proofSent":
        checkMac(expectFrame(frame, TRANSPORT_FRAMES.WELCOME), [state]);
        return { send: [], session: state.session };
      case "new":
      case "finished":
        throw handshakeError("unexpected handshake frame: no handshake in progress");
    }
  }

  #handleChallenge(control: Uint8Array, principal: Principal | undefined): HandshakeStep {
    const remote = parse(challenge, control);
    const expected = this.#expectedPeer;
    if (expected !== undefined && remote.name !== expected) {
      throw handshakeError(`expected ${expected} at this address, but found ${remote.name}`);
    }
    const session = negotiate(this.#hello, remote);
    if (remote.version !== session.version) {
      throw handshakeError(`version ${remote.version} is not the highest common version`);
    }
    if (principal !== undefined) return { send: [], session: checkName(session, principal) };
    const clusterKey = requireClusterKey(this.#identity);
    const expectedMac = computeMac(clusterKey, ACCEPTOR_LABEL, this.#helloBytes, control);
    this.#state = { step: "proofSent", expectedMac, session };
    const localBytes = computeMac(clusterKey, INITIATOR_LABEL, this.#helloBytes, control);
    return {
      send: encodeHandshakeFrame(TRANSPORT_FRAMES.PROOF, encode(proof, { mac: localBytes })),
    };
  }
}

type AcceptorState =
  | { readonly step: "new" | "finished" }
  | {
      readonly step: "challengeSent";
      readonly session: HandshakeSession;
      /** One pair for each accepted key. */
      readonly macs: readonly { expectedMac: Uint8Array; welcomeMac: Uint8Array }[];
    };

/** The listening side of the handshake. */
export class HandshakeAcceptor {
  readonly #identity: HandshakeIdentity;
  readonly #hello: Hello;
  #state: AcceptorState = { step: "new" };

  constructor(identity: HandshakeIdentity, nonceBytes: Uint8Array) {
    this.#identity = identity;
    this.#hello = createHello(identity, nonceBytes);
  }

  /** `principal` is the peer that TLS has authenticated, if any. */
  receive(frame: Frame, principal?: Principal): HandshakeStep {
    const state = this.#state;
    this.#state = { step: "finished" }; // The handshake stays finished if the code below throws.
    switch (state.step) {
      case "new":
        return this.#handleHello(expectFrame(frame, TRANSPORT_FRAMES.HELLO), principal);
      case "challengeSent": {
        const { welcomeMac } = checkMac(expectFrame(frame, TRANSPORT_FRAMES.PROOF), state.macs);
        const body = encode(proof, { mac: welcomeMac });
        return {
          send: encodeHandshakeFrame(TRANSPORT_FRAMES.WELCOME, body),
          session: state.session,
        };
      }
      case "finished":
        throw handshakeError("unexpected handshake frame: no handshake in progress");
    }
  }

  #handleHello(control: Uint8Array, principal: Principal | undefined): HandshakeStep {
    const session = negotiate(this.#hello, parse(hello, control));
    const localBytes = encode(challenge, { ...this.#hello, version: session.version });
    const send = encodeHandshakeFrame(TRANSPORT_FRAMES.CHALLENGE, localBytes);
    if (principal !== undefined) return { send, session: checkName(session, principal) };
    const macs = [requireClusterKey(this.#identity), this.#identity.otherKey]
      .filter((key) => key !== undefined)
      .map((key) => ({
        expectedMac: computeMac(key, INITIATOR_LABEL, control, localBytes),
        welcomeMac: computeMac(key, ACCEPTOR_LABEL, control, localBytes),
      }));
    this.#state = { step: "challengeSent", macs, session };
    return { send };
  }
}

function createHello(identity: HandshakeIdentity, nonceBytes: Uint8Array): Hello {
  const { name, clusterKey, minVersion, maxVersion, features, requiredFeatures } = identity;
  assert(
    clusterKey === undefined || clusterKey.byteLength >= CLUSTER_KEY_SIZE,
    "cluster key must be at least 32 bytes",
  );
  assert(minVersion <= maxVersion, `empty version range ${minVersion} to ${maxVersion}`);
  const local = { name, minVersion, maxVersion, features, requiredFeatures, nonce: nonceBytes };
  // Check the size up front, before anything is sent.
  const { byteLength } = encode(challenge, { ...local, version: maxVersion });
  assert(byteLength <= HANDSHAKE_LIMITS.maxControlSize, "features must fit in one handshake frame");
  return local;
}

function negotiate(local: Hello, remote: Hello): HandshakeSession {
  if (equalBytes(local.nonce, remote.nonce)) throw handshakeError("peer reflected the local nonce");
  const version = Math.min(local.maxVersion, remote.maxVersion);
  if (version < Math.max(local.minVersion, remote.minVersion)) {
    throw handshakeError(
      `no common protocol version: local supports ${formatVersions(local)}, peer supports ${formatVersions(remote)}; upgrade the older Kelp build`,
    );
  }
  const missing = local.requiredFeatures.filter((name) => !remote.features.includes(name));
  if (missing.length > 0)
    throw handshakeError(`peer lacks required features: ${missing.join(", ")}`);
  const unsupported = remote.requiredFeatures.filter((name) => !local.features.includes(name));
  if (unsupported.length > 0)
    throw handshakeError(`peer requires unsupported features: ${unsupported.join(", ")}`);
  const features = new Set(local.features.filter((name) => remote.features.includes(name)));
  return { peer: remote.name, version, features };
}

function checkName(session: HandshakeSession, principal: Principal): HandshakeSession {
  if (mayUseName(principal, session.peer)) return session;
  throw handshakeError(`${describePrincipal(principal)} cannot act as ${session.peer}`);
}

function requireClusterKey({ clusterKey }: HandshakeIdentity): Uint8Array {
  if (clusterKey === undefined) throw handshakeError("a TLS certificate is required");
  return clusterKey;
}

function formatVersions({ minVersion, maxVersion }: Hello): string {
  return minVersion === maxVersion
    ? `version ${minVersion}`
    : `versions ${minVersion}-${maxVersion}`;
}

function computeMac(
  clusterKey: Uint8Array,
  label: string,
  helloBytes: Uint8Array,
  challengeBytes: Uint8Array,
): Uint8Array {
  return createHmac("sha256", clusterKey)
    .update(label)
    .update(encode(transcript, { hello: helloBytes, challenge: challengeBytes }))
    .digest();
}

/** Every invalid MAC gets the same error, so the error reveals nothing about the key. */
function checkMac<T extends { expectedMac: Uint8Array }>(
  control: Uint8Array,
  options: readonly T[],
): T {
  const { mac } = parse(proof, control);
  const found = options.find(({ expectedMac }) => timingSafeEqual(mac, expectedMac));
  if (found !== undefined) return found;
  throw handshakeError("authentication failed: cluster key mismatch");
}

/** Returns the encoded message in `frame`, or throws if the frame is not of the expected type. */
function expectFrame(frame: Frame, type: number): Uint8Array {
  if (frame.type === type) return frame.control;
  if (frame.type === TRANSPORT_FRAMES.REFUSED) {
    throw new HandshakeError(`peer refused: ${parse(rejection, frame.control).reason}`);
  }
  throw handshakeError(`expected frame type ${type}, got ${frame.type}`);
}

function parse<T>(codec: Codec<T>, control: Uint8Array): T {
  try {
    return decode(codec, control);
  } catch (cause) {
    if (!(cause instanceof CodecError)) throw cause;
    throw handshakeError("malformed handshake frame", cause);
  }
}

function handshakeError(text: string, cause?: unknown): HandshakeError {
  const truncated = text.slice(0, MAX_REASON_LENGTH);
  const send = encodeHandshakeFrame(
    TRANSPORT_FRAMES.REFUSED,
    encode(rejection, { reason: truncated }),
  );
  return new HandshakeError(text, { send, cause });
}

function encodeHandshakeFrame(type: number, control: Uint8Array): Uint8Array[] {
  return encodeFrame({ flags: 0, correlation: 0, timeoutMs: 0 }, (out) => {
    out.raw(control);
    return type;
  });
}
