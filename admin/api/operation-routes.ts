/**
 * The routes that run operations (see core/operation.ts). Unless a route has a `config`, its
 * operation's `allow` list decides who may call it. The routes for map commands and OSDs are in
 * cluster-routes.ts.
 */
import type { VolumeRecord } from "../../block/volume/record.ts";
import { readRegistrations } from "../../cluster/coordination/registration.ts";
import type { FileSystemRecord } from "../../fs/catalog/record.ts";
import * as alerts from "../alerts/operations.ts";
import { disableBackups, getBackupStatus } from "../backup/access.ts";
import { enableBackups } from "../backup/enable.ts";
import { getProtection } from "../backup/status.ts";
import { getCapacity } from "../cluster/capacity.ts";
import { muteHealthCheck, unmuteHealthCheck } from "../cluster/cluster.ts";
import { listDisks } from "../cluster/disks.ts";
import { getEndpoint, removeEndpoint, setEndpoint } from "../cluster/endpoint.ts";
import * as hosts from "../cluster/hosts.ts";
import type { Operation } from "../core/operation.ts";
import { diagnose } from "../doctor/diagnose.ts";
import { surveyCluster } from "../doctor/operations.ts";
import { listReminders } from "../doctor/reminders.ts";
import * as fs from "../files/file-systems.ts";
import { evictNfsClient, listNfsClients } from "../files/nfs-clients.ts";
import { createOwnKey, getAccount, removeOwnKey } from "../s3/account.ts";
import { removeSetting, setSetting } from "../s3/config.ts";
import * as gateway from "../s3/gateway.ts";
import * as oidc from "../s3/oidc.ts";
import { createRemote, listRemotes, removeRemote, updateRemote } from "../s3/remotes.ts";
import * as users from "../s3/users.ts";
import { revokeCompromisedKey } from "../security/compromised-key.ts";
import { type Diagnosis, diagnosisView } from "../view/diagnosis.ts";
import { fileSystemEntry } from "../view/file-system-schemas.ts";
import { type Fields, json } from "../view/json-schema.ts";
import { volumeDetail, volumeEntry, volumePage, volumeUsage } from "../view/volume-schemas.ts";
import { grantInitiator, revokeInitiator } from "../volumes/initiators.ts";
import * as volumes from "../volumes/volumes.ts";
import type { AdminContext } from "./context.ts";
import {
  defineRoute,
  limitOperations,
  type ServeOptions,
  serve,
  serveAs,
  serveEmpty,
} from "./routing.ts";
import { listUrls } from "./session-routes.ts";

const DIAGNOSIS_CACHE_MS = 5_000;
const PROVISIONER_ROUTE = { allowsProvisioner: true };
/** For routes whose only input is a volume's name. It borrows the schema of `removeVolume`. */
const VOLUME_ROUTE = { config: PROVISIONER_ROUTE, input: volumes.removeVolume.input };
const partialName = json.optional(json.string({ maxLength: 128 }));

export const OPERATION_ROUTES = {
  "GET /users": serve(users.listUsers),
  "POST /users": serve(users.createUser, { status: 201 }),
  "GET /users/:user": serve(users.getUser),
  "PATCH /users/:user": serve(users.updateUser),
  "DELETE /users/:user": serveEmpty(users.removeUser),
  "POST /users/:user/keys": serve(users.createAccessKey, { status: 201 }),
  "DELETE /users/:user/keys/:accessKey": serveEmpty(users.removeAccessKey),
  "POST /users/:user/compromised-keys": serve(revokeCompromisedKey),
  "PUT /users/:user/policy": serve(users.setPolicy),
  "DELETE /users/:user/policy": serve(users.removePolicy),
  "PUT /users/:user/keys/:accessKey/policy": serve(users.setPolicy),
  "DELETE /users/:user/keys/:accessKey/policy": serve(users.removePolicy),
  "POST /users/:user/api-keys": serve(users.createApiKey, { status: 201 }),
  "DELETE /users/:user/api-keys/:accessKey": serveEmpty(users.removeApiKey),
  "PUT /users/:user/oidc": serve(oidc.bindIdentity),
  "DELETE /users/:user/oidc": serve(oidc.unbindIdentity),
  "GET /oidc/providers": serve(oidc.listProviders),
  "PUT /oidc/providers/:name": serve(oidc.putProvider),
  "DELETE /oidc/providers/:name": serveEmpty(oidc.removeProvider),
  "GET /reminders": serve(listReminders),
  "GET /endpoint": serve(getEndpoint),
  "PATCH /endpoint": serve(setEndpoint),
  "DELETE /endpoint": serveEmpty(removeEndpoint),
  "GET /protection": serve(getProtection),
  "GET /backups": serve(getBackupStatus),
  "PUT /backups": serve(enableBackups),
  "DELETE /backups": serveEmpty(disableBackups),
  "GET /kms/keys": serve(gateway.listMasterKeys),
  "POST /kms/keys": serve(gateway.createMasterKey, { status: 201 }),
  "PATCH /kms/keys/:name": serve(gateway.updateMasterKey),
  "POST /kms/keys/:name/versions": serve(gateway.rotateMasterKey),
  "GET /webhooks": serve(gateway.listWebhooks),
  "DELETE /webhooks/:name": serveEmpty(gateway.removeWebhook),
  "GET /alerts": serve(alerts.listAlerts),
  "POST /alerts": serve(alerts.createAlert, { status: 201 }),
  "POST /alerts/:name/test": serve(alerts.testAlert),
  "GET /remotes": serve(listRemotes),
  "POST /remotes": serve(createRemote, { status: 201 }),
  "PATCH /remotes/:name": serve(updateRemote),
  "DELETE /remotes/:name": serveEmpty(removeRemote),
  "PUT /config/:who/:name": serveEmpty(setSetting),
  "DELETE /config/:who/:name": serveEmpty(removeSetting),
  "PUT /health/mutes/:code": serve(muteHealthCheck),
  "DELETE /health/mutes/:code": serve(unmuteHealthCheck),
  "GET /account": serve(getAccount),
  "POST /account/keys": serve(createOwnKey, { status: 201 }),
  "DELETE /account/keys/:accessKey": serveEmpty(removeOwnKey),
  "GET /capacity": serve(getCapacity),
  "GET /disks": serve(listDisks),
  "GET /hosts": serve(hosts.listHosts),
  "PUT /hosts/:host/drain": serve(hosts.drainHost, { status: 202 }),
  "DELETE /hosts/:host/drain": serve(hosts.cancelDrain),
  "PUT /hosts/:host/maintenance": serve(hosts.enterMaintenance),
  "DELETE /hosts/:host/maintenance": serve(hosts.exitMaintenance),
};

export const VOLUME_QUERY_ROUTES = {
  "GET /volumes": defineRoute({
    summary: "List volumes",
    config: PROVISIONER_ROUTE,
    input: { prefix: partialName, after: partialName },
    output: volumePage,
    handle: (page, { context, contextOf, request }) =>
      context.volumes.list(contextOf(request), page),
  }),
  "GET /volumes/:volume": defineRoute({
    summary: "Get a volume",
    ...VOLUME_ROUTE,
    output: volumeDetail,
    async handle({ volume }, { context, contextOf, request }) {
      const detail = await context.volumes.describe(contextOf(request), volume);
      const daemons = await readRegistrations(context.zookeeper, "nbd");
      const servers = listUrls({ daemons }, request.headers.host);
      return { ...detail, urls: [...new Set(servers.map(({ url }) => `${url}/${volume}`))] };
    },
  }),
  "GET /volumes/:volume/usage": defineRoute({
    summary: "Measure the space that a volume and its snapshots use",
    ...VOLUME_ROUTE,
    output: volumeUsage,
    handle: ({ volume }, { context, contextOf, request }) =>
      context.volumes.measure(contextOf(request), volume),
  }),
};

export function createVolumeRoutes({ volumes: service }: AdminContext) {
  // Grants have their own limit, so that stuck changes do not delay the fencing of a failed host.
  const limitChange = limitOperations();
  const limitGrant = limitOperations();
  const change = <F extends Fields>(operation: Operation<F, VolumeRecord>, more?: ServeOptions) =>
    serveAs(operation, volumeEntry, {
      respond: (run, userId) => limitChange(() => service.change(run), userId),
      ...more,
    });
  const clone = change(volumes.cloneVolume, { status: 201 });
  const grantOptions = {
    isCancellable: true,
    respond: <T>(run: () => Promise<T>, userId: string) =>
      limitGrant(() => service.admit(run), userId),
  };
  return {
    "POST /volumes": change(volumes.createVolume, { status: 201 }),
    "PUT /volumes/:volume": change(volumes.ensureVolume),
    "PATCH /volumes/:volume": change(volumes.resizeVolume),
    "PATCH /volumes/:volume/rate-limit": change(volumes.setVolumeRateLimit),
    "DELETE /volumes/:volume": change(volumes.removeVolume, { status: 202 }),
    "POST /volumes/:volume/clones": clone,
    "POST /volumes/:volume/flatten": change(volumes.flattenVolume, { status: 202 }),
    "POST /volumes/:volume/snapshots": change(volumes.createSnapshot, { status: 201 }),
    "PUT /volumes/:volume/snapshots/:snapshot": change(volumes.ensureSnapshot),
    "DELETE /volumes/:volume/snapshots/:snapshot": change(volumes.removeSnapshot),
    "POST /volumes/:volume/snapshots/:snapshot/rollback": change(volumes.rollBackVolume, {
      isCancellable: true,
    }),
    "POST /volumes/:volume/snapshots/:snapshot/clones": clone,
    "PUT /volumes/:volume/initiators/:initiator": serve(grantInitiator, grantOptions),
    "DELETE /volumes/:volume/initiators/:initiator": serveEmpty(revokeInitiator, grantOptions),
    // This is not an operation: it only queues the work that an earlier one left.
    "POST /volumes/:volume/resume": defineRoute({
      summary: "Continue a volume's pending work",
      ...VOLUME_ROUTE,
      output: volumeEntry,
      status: 202,
      handle: ({ volume }, { contextOf, request }) => service.resume(contextOf(request), volume),
    }),
  };
}

export function createFileSystemRoutes(context: AdminContext) {
  const respond = limitOperations();
  /** The IDs of the file systems whose objects this process is deleting. */
  const removals = new Set<string>();
  // Runs the operation, and then deletes the objects in the background, after the response.
  const remove = (run: () => Promise<FileSystemRecord>) =>
    fs.describeResult(context, async (fileSystems) => {
      const record = await run();
      const { id, name } = record;
      if (removals.has(id)) return record;
      removals.add(id);
      void fileSystems
        .finishRemoval(record)
        .catch((error) => context.session.log.warn(`cannot remove file system ${name}`, { error }))
        .finally(() => removals.delete(id));
      return record;
    });
  return {
    "GET /file-systems": serve(fs.listFileSystems, { respond }),
    "POST /file-systems": serve(fs.createFileSystem, { respond, status: 201 }),
    "GET /file-systems/:name": serve(fs.getFileSystem, { respond }),
    "PATCH /file-systems/:name": serve(fs.updateFileSystem, { respond }),
    "DELETE /file-systems/:name": serveAs(fs.removeFileSystem, fileSystemEntry, {
      status: 202,
      respond: (run, userId) => respond(() => remove(run), userId),
    }),
    "PUT /file-systems/:name/grants/:host": serveEmpty(fs.grantFileSystem, {
      respond,
      isCancellable: true,
    }),
    "DELETE /file-systems/:name/grants/:host": serveEmpty(fs.revokeFileSystem, {
      respond: limitOperations(),
      isCancellable: true,
    }),
    // These have their own limits, so that requests to a stuck server do not block the other routes.
    "GET /nfs-clients": serve(listNfsClients, { respond: limitOperations() }),
    "DELETE /nfs-clients/:id": serve(evictNfsClient, { respond: limitOperations() }),
  };
}

/** Requests share one run and its result, so that callers cannot keep the disks busy with probes. */
export function createDoctorRoute(context: AdminContext) {
  let shared: Promise<Diagnosis> | undefined;
  return serveAs(surveyCluster, diagnosisView, {
    respond(run) {
      context.requireQuorum();
      shared ??= run()
        .then((survey) => diagnose(survey, Date.now()))
        .finally(() => setTimeout(() => (shared = undefined), DIAGNOSIS_CACHE_MS).unref());
      return shared;
    },
  });
}
