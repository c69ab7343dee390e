/** Fuzzes the join port and the parsers of tokens and grants, in this process. */
import { once } from "node:events";
import { connect } from "node:net";
import { connect as connectTls } from "node:tls";
import {
  frameMessage,
  isHostName,
  type JoinRequest,
  type JoinResult,
  joinRequest,
  joinResponse,
  MAX_RESPONSE_SIZE,
  readMessage,
} from "../../../agent/host/join-protocol.ts";
import { JoinServer } from "../../../agent/host/join-server.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { forkPrng, randomChance, randomInt } from "../../../cluster/base/prng.ts";
import { HOST_ROLES, MAX_DISKS_PER_JOIN } from "../../../cluster/coordination/host-store.ts";
import {
  formatToken,
  isHostAddress,
  parseToken,
} from "../../../cluster/coordination/join-tokens.ts";
import { SERVICE_ROLES } from "../../../cluster/coordination/paths.ts";
import { encode, tryDecode } from "../../../cluster/wire/codec.ts";
import { mutateBinary, mutateText } from "./mutate.ts";
import type { Outcome, System, Target } from "./runner.ts";

const HOST = "127.0.0.1";
const SECRET = new Uint8Array(16).fill(7);
const TOKEN = formatToken({
  authority: SECRET,
  secret: SECRET,
  roles: HOST_ROLES,
  servers: [HOST],
  host: { cluster: "id", name: "host2", address: HOST },
});
const APPLICANT = { name: "host2", address: HOST, roles: HOST_ROLES, disks: 2, hostSecret: SECRET };
const REJOIN = { token: SECRET, ...APPLICANT, stores: ["a-1", "b-2"] };
const EMPTY_DISK = { uuid: "b-2", bytes: 2 ** 40, deviceClass: "ssd" } as const;
const REQUEST = frameMessage(joinRequest, REJOIN);
const REPLACEMENT = frameMessage(joinRequest, {
  ...REJOIN,
  replacement: { emptyDisks: [EMPTY_DISK], force: true, isCheck: true },
});
const CREDENTIALS = new Map((["agent", ...SERVICE_ROLES] as const).map((kind) => [kind, "pem"]));
const GRANT = Buffer.from(
  encode(joinResponse, {
    result: {
      type: "granted",
      cluster: "id",
      id: 2,
      coordinator: HOST,
      authority: "pem",
      credentials: CREDENTIALS,
      osds: [],
      absentOsds: [],
    },
  }),
);
/** A TLS handshake is expensive, so most rounds only parse a token. */
const ROUNDS_PER_CONNECTION = 5;

export async function startJoinTarget(onFailure: (reason: string) => void): Promise<System> {
  const admit = async ({
    name,
    address,
    roles,
    disks,
    stores = [],
    replacement,
  }: JoinRequest): Promise<JoinResult> => {
    const hasValidRoles =
      roles.length <= HOST_ROLES.length && roles.every((role) => HOST_ROLES.includes(role));
    if (
      !hasValidRoles ||
      !isHostName(name) ||
      !isHostAddress(address) ||
      Math.max(disks, stores.length, replacement?.emptyDisks.length ?? 0) > MAX_DISKS_PER_JOIN
    ) {
      onFailure(`the join port accepted ${JSON.stringify({ name, address, roles, disks })}`);
    }
    return { type: "failed", message: "decoded" };
  };
  const isGrant = (bytes: Uint8Array): boolean => {
    const result = tryDecode(joinResponse, bytes)?.result;
    if (result?.type !== "granted") return false;
    // The joining host makes file names from these keys.
    for (const kind of result.credentials.keys())
      if (!CREDENTIALS.has(kind)) onFailure(`a grant had a credential for ${kind}`);
    return true;
  };
  const fail = (error: unknown): void => onFailure(`the join port failed: ${error}`);
  const findDiskKeys = async () => ({ type: "refused", message: "unknown token" }) as const;
  const server = new JoinServer({
    findDiskKeys,
    keyring: new Keyring(new Uint8Array(32).fill(7)),
    admit,
    fail,
  });
  const port = await server.listen(HOST, 0);
  const target: Target = {
    weight: 1,
    requiredOperations: ["JoinToken", "JoinGrant", "JoinRequest"],
    *session(sessionPrng) {
      for (let round = 0; ; round++) {
        const prng = forkPrng(sessionPrng);
        const isIntact = round < 3 || randomChance(prng, 0.1);
        if (round % ROUNDS_PER_CONNECTION === 2) {
          const bytes = isIntact ? GRANT : mutateBinary(prng, GRANT);
          yield { operation: "JoinGrant", bytes, send: async () => outcome(isGrant(bytes)) };
          continue;
        }
        if (round % ROUNDS_PER_CONNECTION !== 0) {
          const text = isIntact ? TOKEN : mutateText(prng, TOKEN);
          const send = async () => outcome(parseToken(text) !== undefined);
          yield { operation: "JoinToken", bytes: Buffer.from(text), send };
          continue;
        }
        const request = randomChance(prng, 0.5) ? REQUEST : REPLACEMENT;
        const bytes = isIntact ? request : mutateBinary(prng, request);
        // Varying the source keeps most connections below the rate limit.
        const route = { host: HOST, port, localAddress: `127.80.0.${1 + randomInt(prng, 250)}` };
        const usesTls = isIntact || randomChance(prng, 0.8);
        const send = async (): Promise<Outcome> => {
          const socket = usesTls
            ? connectTls({ ...route, rejectUnauthorized: false })
            : connect(route);
          socket.on("error", () => {});
          const reading = readMessage(socket, joinResponse, MAX_RESPONSE_SIZE).catch(() => {});
          await once(socket, usesTls ? "secureConnect" : "connect").catch(() => {});
          socket.end(bytes);
          const response = await reading;
          socket.destroy();
          return outcome(response?.result.type === "failed");
        };
        yield { operation: "JoinRequest", bytes, send };
      }
    },
  };
  return { targets: [target], stop: async () => server.close() };
}

function outcome(isSuccess: boolean): Outcome {
  return { status: isSuccess ? "accepted" : "rejected", isSuccess };
}
