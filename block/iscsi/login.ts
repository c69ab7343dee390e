/**
 * The login phase (RFC 7143, section 6.3). A normal session requires CHAP. The target is looked up
 * only when the CHAP response arrives, and a missing target, a missing grant and a wrong secret all
 * get the same status.
 */
import type { TextSeal } from "../../cluster/auth/text-seal.ts";
import type { RandomSource } from "../../cluster/runtime/machine.ts";
import { MAX_NAME_LENGTH } from "../volume/initiators.ts";
import type { VolumeRecord } from "../volume/record.ts";
import { type Challenge, createChallenge } from "./chap.ts";
import type { Connection } from "./connection.ts";
import { Parameters } from "./parameters.ts";
import {
  createHeader,
  decodeKeys,
  encodeKeys,
  FIELD,
  FLAG,
  MAX_SEGMENT_SIZE,
  MAX_TEXT_SIZE,
  OPCODE,
  type TextKey,
} from "./protocol.ts";

const MAX_LOGIN_PDUS = 16;
const STAGE = { security: 0, operational: 1, fullFeature: 3 } as const;
const DECLARATIONS = ["InitiatorName", "InitiatorAlias", "TargetName", "SessionType"];

const LOGIN_STATUS = {
  initiatorError: 0x0200,
  authenticationFailed: 0x0201,
  unsupportedVersion: 0x0205,
  missingParameter: 0x0207,
  unsupportedSessionType: 0x0209,
  noSuchSession: 0x020a,
  unavailable: 0x0301,
} as const;

/** A refusal that the initiator should not retry. */
export class LoginError extends Error {
  override readonly name = "LoginError";
  readonly status: number;

  constructor(status: keyof typeof LOGIN_STATUS, message: string) {
    super(message);
    this.status = LOGIN_STATUS[status];
  }
}

export interface LoginOptions extends RandomSource {
  readonly portGroup: number;
  readonly seal: TextSeal;
  findVolume(target: string): Promise<VolumeRecord | undefined>;
}

type Keys = ReadonlyMap<string, string>;

export class Login {
  initiator = "";
  /** Undefined for a discovery session. */
  target: string | undefined;
  readonly #connection: Connection;
  readonly #options: LoginOptions;
  readonly #parameters = new Parameters();
  #pduCount = 0;
  #stage: number | undefined;
  #hasChosenChap = false;
  #hasDeclaredLength = false;
  #challenge: Challenge | undefined;
  /** Set once the initiator has authenticated. */
  #volume: VolumeRecord | undefined;
  /** The keys of the next response. */
  #answers: TextKey[] = [];

  constructor(connection: Connection, options: LoginOptions) {
    this.#connection = connection;
    this.#options = options;
  }

  /**
   * Runs the login except for its last response; call `accept` or `refuse` next. Returns the record
   * whose secret the initiator knows, or undefined for a discovery session.
   */
  async negotiate(): Promise<VolumeRecord | undefined> {
    const { header } = this.#connection;
    for (;;) {
      const keys = await this.#receiveKeys();
      const stage = (header.flags >> 2) & 3;
      const next = header.flags & 3;
      if (this.#stage === undefined) this.#identify(keys);
      this.#stage ??= stage;
      const isNextValid =
        next > stage && (next === STAGE.operational || next === STAGE.fullFeature);
      if (
        stage !== this.#stage ||
        stage > STAGE.operational ||
        (header.has(FLAG.transit) && !isNextValid)
      )
        throw new LoginError("initiatorError", `invalid login stages ${stage} and ${next}`);
      if (stage === STAGE.security) await this.#authenticate(keys);
      const isAuthorized = this.target === undefined || this.#volume !== undefined;
      if (
        !isAuthorized &&
        !this.#hasChosenChap &&
        (stage !== STAGE.security || header.has(FLAG.transit))
      )
        throw new LoginError("authenticationFailed", "the initiator did not offer CHAP");
      this.#negotiateParameters(keys);
      const transits = header.has(FLAG.transit) && isAuthorized;
      if (transits && next === STAGE.fullFeature) return this.#volume;
      if (transits) this.#stage = next;
      await this.#respond(this.#createResponse(transits));
    }
  }

  async accept(): Promise<void> {
    const response = this.#createResponse(true);
    // Sessions are never looked up by their handle, because they cannot gain connections.
    const handle = Math.max(1, this.#options.randomBytes(2).readUInt16BE());
    response.writeUInt16BE(handle, FIELD.tsih);
    await this.#respond(response);
    this.#connection.parameters = this.#parameters;
  }

  /** Any error but a LoginError is reported as temporary, so that the initiator keeps trying. */
  async refuse(error: unknown): Promise<void> {
    if (this.#connection.header.opcode !== OPCODE.loginRequest) return;
    const response = this.#createResponse(false);
    const status = error instanceof LoginError ? error.status : LOGIN_STATUS.unavailable;
    response.writeUInt16BE(status, FIELD.loginStatus);
    await this.#connection.send(response).catch(() => {}); // The initiator has disconnected.
  }

  async #receiveKeys(): Promise<Keys> {
    const connection = this.#connection;
    let text = Buffer.alloc(0);
    for (;;) {
      text = Buffer.concat([text, await connection.receive([OPCODE.loginRequest])]);
      connection.expCmdSn = connection.header.u32(FIELD.cmdSn);
      if (++this.#pduCount > MAX_LOGIN_PDUS || text.length > MAX_TEXT_SIZE)
        throw new LoginError("initiatorError", "the login is too long");
      if (!connection.header.has(FLAG.continue)) break;
      await connection.send(this.#createResponse(false));
    }
    const keys = decodeKeys(text);
    if (keys === undefined)
      throw new LoginError("initiatorError", "a key is malformed or repeated");
    return keys;
  }

  #identify(keys: Keys): void {
    const { bytes } = this.#connection.header;
    if (bytes[FIELD.minVersion] !== 0)
      throw new LoginError("unsupportedVersion", `unsupported version ${bytes[FIELD.minVersion]}`);
    if (bytes.readUInt16BE(FIELD.tsih) !== 0)
      throw new LoginError("noSuchSession", "cannot add a connection to a session");
    this.initiator = requireName(keys, "InitiatorName");
    const type = keys.get("SessionType") ?? "Normal";
    if (type === "Discovery") return;
    if (type !== "Normal") throw new LoginError("unsupportedSessionType", "unknown SessionType");
    this.target = requireName(keys, "TargetName");
    this.#answers.push(["TargetPortalGroupTag", this.#options.portGroup]);
  }

  async #authenticate(keys: Keys): Promise<void> {
    const fail = (message: string) => new LoginError("authenticationFailed", message);
    const { initiator, target } = this;
    const methods = keys.get("AuthMethod");
    if (methods !== undefined) {
      const method = target === undefined ? "None" : "CHAP";
      if (!methods.split(",").includes(method))
        throw fail(`the initiator did not offer AuthMethod=${method}`);
      this.#answers.push(["AuthMethod", method]);
      this.#hasChosenChap = method === "CHAP";
    }
    if (target === undefined || !this.#hasChosenChap || this.#volume !== undefined) return;
    if (this.#challenge === undefined) {
      const algorithms = keys.get("CHAP_A");
      if (algorithms === undefined) return;
      this.#challenge = createChallenge(algorithms, this.#options);
      if (this.#challenge === undefined) throw fail("no CHAP algorithm is supported");
      this.#answers.push(...this.#challenge.keys);
      return;
    }
    if (keys.has("CHAP_C")) throw fail("mutual CHAP is not supported");
    if (keys.get("CHAP_N")?.toLowerCase() !== initiator)
      throw fail("the CHAP user name differs from the initiator name");
    const volume = await this.#options.findVolume(target);
    const secret = this.#options.seal.open(volume?.initiators?.get(initiator)?.secret);
    if (!this.#challenge.verify(keys.get("CHAP_R") ?? "", secret))
      throw fail(secret === undefined ? "no such target or grant" : "wrong CHAP secret");
    this.#volume = volume;
  }

  #negotiateParameters(keys: Keys): void {
    for (const [key, offer] of keys) {
      if (DECLARATIONS.includes(key) || key === "AuthMethod" || key.startsWith("CHAP_")) continue;
      const answer = this.#parameters.negotiate(key, offer);
      if (answer !== undefined) this.#answers.push([key, answer]);
    }
    if (this.#stage === STAGE.operational && !this.#hasDeclaredLength) {
      this.#hasDeclaredLength = true;
      this.#answers.push(["MaxRecvDataSegmentLength", MAX_SEGMENT_SIZE]);
    }
    if (encodeKeys(this.#answers).length > MAX_TEXT_SIZE)
      throw new LoginError("initiatorError", "the login has too many keys");
  }

  #createResponse(transits: boolean): Buffer {
    const { bytes, flags, taskTag } = this.#connection.header;
    const response = createHeader(OPCODE.loginResponse, taskTag);
    // The low bits are the current stage and the next stage.
    response[FIELD.flags] = transits ? FLAG.transit | (flags & 0b1111) : flags & 0b1100;
    bytes.copy(response, FIELD.isid, FIELD.isid, FIELD.tsih);
    return response;
  }

  #respond(response: Buffer): Promise<void> {
    const text = encodeKeys(this.#answers);
    this.#answers = [];
    return this.#connection.send(response, text);
  }
}

/** iSCSI names are case-insensitive. */
function requireName(keys: Keys, key: string): string {
  const name = keys.get(key);
  if (!name) throw new LoginError("missingParameter", `${key} is missing`);
  if (name.length > MAX_NAME_LENGTH) throw new LoginError("initiatorError", `${key} is too long`);
  return name.toLowerCase();
}
