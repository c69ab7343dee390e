/**
 * What a rotation of the cluster key does with each secret that is derived from it (invariant S10).
 * To *reseal* data is to decrypt it with the old or the new key, and encrypt it with the new one.
 *
 * A new secret does not compile until it is listed here. If it protects stored data, its readers
 * must try each of `Keyring.secrets`, and its entry must reseal that data.
 */

import { resealChapSecrets } from "../../block/volume/initiators.ts";
import type { GatewaySecretName, SecretName } from "../../cluster/auth/secrets.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { resealEndpoint } from "../../cluster/coordination/endpoint-certificates.ts";
import {
  openClientSecret,
  sealClientSecret,
  updateProviders,
} from "../../gateway/oidc/provider.ts";
import { MAX_KEY_VERSIONS } from "../../gateway/store/key-store.ts";
import { resealTempUrlKeys } from "../../gateway/swift/temp-url-keys.ts";
import { mapRgwSecrets } from "../../gateway/users/user.ts";
import { updateDestinations } from "../alerts/destination-store.ts";
import { OperationContext, type Session } from "../core/context.ts";
import { resealBackupKey } from "../repository/plan.ts";
import {
  openAccounts,
  openIndex,
  openMasterKeys,
  openTempUrlSeal,
  openWebhooks,
} from "../s3/gateway.ts";
import { openRemotes } from "../s3/remotes.ts";
import { createRgwSeal, openUsers } from "../s3/users.ts";
import { openVolumes } from "../volumes/volumes.ts";

type Treatment =
  /** Reseals the stored data. It must be safe to repeat. */
  | ((session: Session) => Promise<void>)
  /** The rotation itself replaces the certificates, ACLs, snapshots or disk keys that depend on the secret. */
  | "replaced"
  /** `resealUsers` also reseals the data of this secret. */
  | "with the user records"
  /** The secret protects only tokens, which stop working. */
  | "expires"
  /** The new key has the same value. See INHERITED_SECRETS. */
  | "inherited";

type RegisteredName = SecretName | GatewaySecretName | "chapSecrets";

export const SECRET_REGISTRY: Readonly<Record<RegisteredName, Treatment>> = {
  userRecords: resealUsers,
  rgwAdminKeys: "with the user records",
  oidcSecrets: resealClientSecrets,
  endpointKeys: resealEndpoint,
  backupKey: resealBackupKey,
  // An update that changes nothing still encrypts the list again.
  alertDestinations: (session) => updateDestinations(session, (all) => all),
  keyStore: rewrapMasterKeys,
  webhooks: async (session) => await (await openWebhooks({ session })).records.reseal(),
  remotes: async (session) => await (await openRemotes({ session })).reseal(),
  async tempUrlKeys(session) {
    const accounts = await openAccounts({ session });
    const seal = await openTempUrlSeal({ session });
    await resealTempUrlKeys({ ...(await openIndex({ session })), accounts, seal });
  },
  async chapSecrets(session) {
    const context = new OperationContext(session, { role: "admin", author: session.label });
    const { volumes, createSeal } = await openVolumes(context);
    await resealChapSecrets(volumes.catalog, createSeal());
  },
  certificateAuthority: "replaced",
  diskRecovery: "replaced",
  snapshots: "replaced",
  snapshotKeyId: "replaced",
  credentialRights: "replaced",
  superPassword: "replaced",
  ownerPassword: "replaced",
  readerPassword: "replaced",
  osdPassword: "replaced",
  gatewayPassword: "replaced",
  nbdPassword: "replaced",
  nfsPassword: "replaced",
  prometheusToken: "expires",
  joinTokens: "expires",
  signIns: "expires",
  relayTickets: "expires",
  dashboardOrigin: "expires",
  sessionTokens: "expires",
  swiftTokens: "expires",
  userClaims: "inherited",
  customerKeys: "inherited",
};

/**
 * Reseals all stored data. NO_GATEWAY is ignored, because a cluster without gateway pools has none
 * of their data. That error also occurs if the pools exist but are not recorded, so the caller must
 * rule that out first (see `requirePoolRecord` in cluster-key.ts).
 */
export async function resealSecrets(session: Session): Promise<void> {
  for (const treatment of Object.values(SECRET_REGISTRY)) {
    if (typeof treatment !== "function") continue;
    await treatment(session).catch((error: unknown) => {
      if (!isOperationError(error, "NO_GATEWAY")) throw error;
    });
  }
}

async function resealUsers(session: Session): Promise<void> {
  const users = openUsers({ session });
  const seal = createRgwSeal(session.keyring, session.machine);
  for (const { name } of await users.list(({ message }) => session.log.warn(message))) {
    await users
      .update(name, (user) => mapRgwSecrets(user, (secret) => seal.reseal(secret)))
      .catch((error: unknown) => {
        // The user may have been removed since the listing.
        if (!isOperationError(error, "NOT_FOUND")) throw error;
      });
  }
}

function resealClientSecrets({ client, keyring, machine }: Session): Promise<void> {
  return updateProviders(client, (providers) =>
    providers.map((provider) => {
      const secret = openClientSecret(keyring, provider);
      if (secret === undefined) return provider;
      return {
        ...provider,
        sealedSecret: sealClientSecret(keyring, provider.issuer, secret, machine),
      };
    }),
  );
}

/** Reseals the master keys of server-side encryption, and adds a version to each that has room. */
async function rewrapMasterKeys(session: Session): Promise<void> {
  const keys = await openMasterKeys({ session });
  for (const { name, versionCount } of await keys.list()) {
    if (versionCount === 0) {
      session.log.warn(`master key ${name} is damaged and was skipped; run kelp check`);
      continue;
    }
    const rewrapped = await keys.rewrap(name);
    if (rewrapped.versionCount < MAX_KEY_VERSIONS) continue;
    session.log.warn(
      `master key ${name} has no room for new versions; use another key for new data`,
    );
  }
}
