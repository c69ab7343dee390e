/**
 * Keeps a process's keyring current: unlocks an admin credential, follows the revocation list and
 * renews the certificate.
 */
import { expiryOf, renewalTimeOf } from "../auth/certificate.ts";
import type { Keyring } from "../auth/keyring.ts";
import { decodeRevocations } from "../auth/revocations.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { ClusterError, configError } from "../base/error.ts";
import type { Log } from "../base/log.ts";
import { describePrincipal } from "../base/principal.ts";
import { JobRunner } from "../jobs/job-runner.ts";
import { parseCertificate } from "../net/parse-certificate.ts";
import type { Machine } from "../runtime/machine.ts";
import type { Shutdown } from "../runtime/shutdown.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { Reconciler } from "../zookeeper/recipe/reconciler.ts";
import { ignoreError } from "../zookeeper/recipe/retry.ts";
import {
  type ControllerAccess,
  type CoordinatorAccess,
  withControllerClient,
} from "./client-messenger.ts";
import { CredentialStore, readCredential, wrappedKeysOf } from "./credential-store.ts";
import { loginOf } from "./identity.ts";
import { CREDENTIALS_PATH } from "./paths.ts";

const CHECK_INTERVAL_MS = 2_000;
const RENEWAL_TIMEOUT_MS = 5_000;

/** Gives the session of an admin or monitor credential the owner's access. Throws FORBIDDEN. */
export async function unlockKeyring({ client, keyring }: CoordinatorAccess): Promise<void> {
  const { credential } = keyring;
  if (keyring.hasClusterKey || credential === undefined || credential.wrappingKeys.size === 0)
    return;
  const stored = await readCredential(client, credential.principal.name);
  keyring.unlock(stored === undefined ? [] : wrappedKeysOf(stored.record));
  if (!keyring.hasClusterKey) {
    const subject = describePrincipal(credential.principal);
    throw new ClusterError("FORBIDDEN", `${subject} was revoked or replaced`);
  }
  await client.addAuth("digest", loginOf(keyring, "owner"));
}

/** Loads the revocation list into the keyring, and optionally sets a watch on it. */
export async function loadRevocations(
  { client, keyring }: CoordinatorAccess,
  watch?: () => void,
): Promise<void> {
  const node = await ignoreError("NONODE", client.getData(CREDENTIALS_PATH, { watch }));
  if (node === undefined && watch !== undefined) {
    if ((await client.exists(CREDENTIALS_PATH, { watch })) !== undefined) watch();
  }
  const revocations = decodeRevocations(node?.data ?? EMPTY_BYTES);
  keyring.revocations = () => revocations;
  keyring.hasIssuedCredentials = node !== undefined;
}

/**
 * Renews the certificate if half of its lifetime has passed. Returns whether it did. If the file
 * cannot be written, uses the new certificate anyway and then throws CONFIG_INVALID.
 */
export async function renewIfDue(session: ControllerAccess): Promise<boolean> {
  const { credential } = session.keyring;
  if (credential === undefined || session.keyring.isRotating) return false;
  if (session.client.clock.wallMs() < renewalTimeOf(credential.certificate)) return false;
  await renewCertificate(session);
  return true;
}

export async function renewCertificate(session: ControllerAccess): Promise<void> {
  const writeProblem = await session.keyring.checkWritable();
  const willSave = writeProblem === undefined;
  const response = await withControllerClient(session, (controller) =>
    controller.request({ type: "renewCertificate", willSave }, { timeoutMs: RENEWAL_TIMEOUT_MS }),
  );
  if (response.type !== "certificate") {
    throw new ClusterError("REMOTE_FAILED", "the controller did not return a certificate");
  }
  await session.keyring.install(parseCertificate(response.der), { save: willSave });
  if (!willSave) throw configError(writeProblem);
}

/**
 * Renews the expired certificate of `holder` with the cluster key of `issuer`, and returns whether
 * it did. Throws FORBIDDEN if the credential was revoked or replaced (invariant N14).
 */
export async function renewIfExpired(issuer: CoordinatorAccess, holder: Keyring): Promise<boolean> {
  const { credential } = holder;
  if (!credential || expiryOf(credential.certificate) > issuer.client.clock.wallMs()) return false;
  const renewed = await new CredentialStore(issuer).renew(credential.principal, true);
  await holder.install(renewed, { save: true });
  return true;
}

export interface RenewalOptions {
  readonly machine: Machine;
  readonly keyring: Keyring;
  readonly log: Log;
  readonly shutdown: Pick<Shutdown, "register">;
  readonly fail: (error: unknown) => void;
}

/** Keeps a daemon's keyring current. Resolves once it is unlocked and has the revocation list. */
export async function startCredentialRenewal(
  client: ZooKeeperClient,
  { machine, keyring, log, shutdown, fail }: RenewalOptions,
): Promise<void> {
  const session = { client, keyring, machine };
  let onLoaded = (): void => {};
  const loaded = new Promise<void>((resolve) => (onLoaded = resolve));
  const reconciler: Reconciler = new Reconciler({
    client,
    reconcile: async () => {
      await unlockKeyring(session);
      await loadRevocations(session, reconciler.trigger);
      onLoaded();
    },
    onFailure: fail,
  });
  const renewal = keyring.credential && startRenewal(session, log);
  const close = (): void => {
    reconciler.stop();
    renewal?.stop();
  };
  shutdown.register({ name: "credential", phase: "drain", close });
  await loaded;
}

/** The job publishes no alerts, because the controller raises CERTIFICATE_EXPIRING if it fails. */
function startRenewal(session: ControllerAccess, log: Log): JobRunner {
  const jobs = new JobRunner({ clock: session.client.clock, log, label: "this process" });
  const run = async (): Promise<void> => {
    const problem = await session.keyring.reload();
    if (await renewIfDue(session)) log.info("renewed the certificate");
    if (problem !== undefined) throw configError(problem);
  };
  const intervalMs = CHECK_INTERVAL_MS;
  jobs.start({ name: "certificate renewal", deletesData: false, intervalMs, run }, intervalMs);
  return jobs;
}
