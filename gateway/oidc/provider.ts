/**
 * The cluster's OpenID Connect providers. They share one znode, so that a conditional write keeps
 * their issuers unique. Gateways can read it, but cannot change it or decrypt its client secrets.
 */
import { NONCE_SIZE, openRecord, sealRecord } from "../../cluster/auth/gcm.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { decodeUtf8, utf8 } from "../../cluster/base/bytes.ts";
import { errorWithHint, usageError } from "../../cluster/base/operation-error.ts";
import { OIDC_PATH } from "../../cluster/coordination/paths.ts";
import type { RandomSource } from "../../cluster/runtime/machine.ts";
import {
  bytes,
  encode,
  list,
  optional,
  record,
  str,
  type TypeOf,
  tryDecode,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { readNode, updateNode } from "../../cluster/zookeeper/recipe/update-node.ts";

export const MAX_PROVIDERS = 16;
/** Half of the largest znode. */
const MAX_TOTAL_BYTES = 512 << 10;

const texts = list(str, { max: 256 });

/** admin/view/oidc-schemas.ts describes the fields. */
export const providerRecord = record({
  name: str,
  issuer: str,
  ca: optional(str),
  jwks: optional(str),
  audiences: texts,
  clientId: optional(str),
  sealedSecret: optional(bytes),
  scopes: texts,
  groupsClaim: str,
  groupPrefix: str,
  adminGroups: texts,
  readOnlyGroups: texts,
  userGroups: texts,
});
export type Provider = TypeOf<typeof providerRecord>;

export const providerList = versioned(1, list(providerRecord, { max: MAX_PROVIDERS }));

export async function readProviders(client: ZooKeeperClient): Promise<readonly Provider[]> {
  return decodeProviders((await readNode(client, OIDC_PATH))?.data);
}

/** `edit` is called again after a conflict or a lost response, so it must be idempotent. */
export function updateProviders(
  client: ZooKeeperClient,
  edit: (providers: readonly Provider[]) => readonly Provider[],
): Promise<void> {
  return updateNode(client, OIDC_PATH, (stored) => {
    const edited = edit(decodeProviders(stored));
    const data = edited.length > MAX_PROVIDERS ? undefined : encode(providerList, edited);
    if (data === undefined || data.byteLength > MAX_TOTAL_BYTES) {
      throw usageError(
        `the OIDC providers would exceed ${MAX_PROVIDERS} entries or ${MAX_TOTAL_BYTES} bytes; remove one first`,
      );
    }
    return data;
  });
}

/** The first provider creates the znode. Without it, no token is accepted. */
function decodeProviders(data: Uint8Array | undefined): readonly Provider[] {
  const providers = data === undefined ? [] : tryDecode(providerList, data);
  if (providers !== undefined) return providers;
  const hint = "Remove the znode, and create the providers again with kelp user oidc create.";
  throw errorWithHint("IO", `the OIDC providers in ${OIDC_PATH} are corrupt`, hint);
}

export function sealClientSecret(
  keyring: Keyring,
  issuer: string,
  secret: string,
  random: RandomSource,
): Uint8Array {
  const nonce = random.randomBytes(NONCE_SIZE);
  const parameters = { key: keyring.secret("oidcSecrets"), nonce, additionalData: utf8(issuer) };
  return sealRecord(parameters, utf8(secret));
}

/** Returns undefined if the provider has no client secret. */
export function openClientSecret(
  keyring: Keyring,
  { name, issuer, sealedSecret }: Provider,
): string | undefined {
  if (sealedSecret === undefined) return undefined;
  const secret = openRecord(keyring.secrets("oidcSecrets"), utf8(issuer), sealedSecret);
  if (secret !== undefined) return decodeUtf8(secret);
  const problem = `cannot decrypt the client secret of OIDC provider ${name}`;
  throw errorWithHint("IO", problem, "Set it again with kelp user oidc create --replace.");
}
