/** The routes that run operations. Those for map commands and OSDs are in cluster-routes.ts. */

import type { VolumeRecord } from "../../block/volume/record.ts";
import { readRegistrations } from "../../cluster/coordination/registration.ts";
import type { FileSystemRecord } from "../../fs/catalog/record.ts";
import { createOwnKey, getAccount, removeOwnKey } from "../operations/account.ts";
import { disableBackups, enableBackups, getBackupStatus } from "../operations/backups.ts";
import { getCapacity } from "../operations/capacity.ts";
import { muteHealthCheck, unmuteHealthCheck } from "../operations/cluster.ts";
import { removeSetting, setSetting } from "../operations/config.ts";
import { listDisks } from "../operations/disks.ts";
import { getEndpoint, removeEndpoint, setEndpoint } from "../operations/endpoint.ts";
import {
  createFileSystem,
  describeResult,
  getFileSystem,
  grantFileSystem,
  listFileSystems,
  removeFileSystem,
  revokeFileSystem,
  updateFileSystem,
} from "../operations/file-systems.ts";
import {
  createMasterKey,
  listMasterKeys,
  listWebhooks,
  removeWebhook,
  rotateMasterKey,
  updateMasterKey,
} from "../operations/gateway.ts";
import {
  cancelDrain,
  drainHost,
  enterMaintenance,
  exitMaintenance,
  listHosts,
} from "../operations/hosts.ts";
import { grantInitiator, revokeInitiator } from "../operations/initiators.ts";
import { evictNfsClient, listNfsClients } from "../operations/nfs-clients.ts";
import {
  bindIdentity,
  listProviders,
  putProvider,
  removeProvider,
  unbindIdentity,
} from "../operations/oidc.ts";
import type { Operation } from "../operations/operation.ts";
import { getProtection } from "../operations/protection.ts";
import { createRemote, listRemotes, removeRemote, updateRemote } from "../operations/remotes.ts";
import {
  createAccessKey,
  createApiKey,
  createUser,
  getUser,
  listUsers,
  removeAccessKey,
  removeApiKey,
  removePolicy,
  removeUser,
  setPolicy,
  updateUser,
} from "../operations/users.ts";
import {
  cloneVolume,
  createSnapshot,
  createVolume,
  ensureSnapshot,
  ensureVolume,
  flattenVolume,
  removeSnapshot,
  removeVolume,
  resizeVolume,
  rollBackVolume,
} from "../operations/volumes.ts";
import { fileSystemEntry } from "../view/file-system-schemas.ts";
import { type Fields, json } from "../view/json-schema.ts";
import { volumeDetail, volumeEntry, volumePage, volumeUsage } from "../view/volume-schemas.ts";
import { addDoctorRoute } from "./doctor-route.ts";
import { addRoute, limitOperations, type Route, type RouteContext } from "./routing.ts";
import { listUrls } from "./session-routes.ts";

const config = { allowsProvisioner: true };
const isCancellable = true;
const volumeParams = json.object(removeVolume.input);
const listQuery = json.object({
  prefix: json.optional(json.string({ maxLength: 128 })),
  after: json.optional(json.string({ maxLength: 128 })),
});

export function addOperationRoutes(routes: RouteContext): void {
  const add = <F extends Fields, T>(route: Route, operation: Operation<F, T>, status = 200) =>
    addRoute(routes, route, operation, { status });
  add("GET /v1/users", listUsers);
  add("POST /v1/users", createUser, 201);
  add("GET /v1/users/:user", getUser);
  add("PATCH /v1/users/:user", updateUser);
  add("DELETE /v1/users/:user", removeUser, 204);
  add("POST /v1/users/:user/keys", createAccessKey, 201);
  add("DELETE /v1/users/:user/keys/:accessKey", removeAccessKey, 204);
  add("PUT /v1/users/:user/policy", setPolicy);
  add("DELETE /v1/users/:user/policy", removePolicy);
  add("PUT /v1/users/:user/keys/:accessKey/policy", setPolicy);
  add("DELETE /v1/users/:user/keys/:accessKey/policy", removePolicy);
  add("POST /v1/users/:user/api-keys", createApiKey, 201);
  add("DELETE /v1/users/:user/api-keys/:accessKey", removeApiKey, 204);
  add("PUT /v1/users/:user/oidc", bindIdentity);
  add("DELETE /v1/users/:user/oidc", unbindIdentity);
  add("GET /v1/oidc/providers", listProviders);
  add("PUT /v1/oidc/providers/:name", putProvider);
  add("DELETE /v1/oidc/providers/:name", removeProvider, 204);
  add("GET /v1/endpoint", getEndpoint);
  add("PATCH /v1/endpoint", setEndpoint);
  add("DELETE /v1/endpoint", removeEndpoint, 204);
  add("GET /v1/protection", getProtection);
  add("GET /v1/backups", getBackupStatus);
  add("PUT /v1/backups", enableBackups);
  add("DELETE /v1/backups", disableBackups, 204);
  add("GET /v1/kms/keys", listMasterKeys);
  add("POST /v1/kms/keys", createMasterKey, 201);
  add("PATCH /v1/kms/keys/:name", updateMasterKey);
  add("POST /v1/kms/keys/:name/versions", rotateMasterKey);
  add("GET /v1/webhooks", listWebhooks);
  add("DELETE /v1/webhooks/:name", removeWebhook, 204);
  add("GET /v1/remotes", listRemotes);
  add("POST /v1/remotes", createRemote, 201);
  add("PATCH /v1/remotes/:name", updateRemote);
  add("DELETE /v1/remotes/:name", removeRemote, 204);
  add("PUT /v1/config/:who/:name", setSetting, 204);
  add("DELETE /v1/config/:who/:name", removeSetting, 204);
  add("PUT /v1/health/mutes/:code", muteHealthCheck);
  add("DELETE /v1/health/mutes/:code", unmuteHealthCheck);
  add("GET /v1/account", getAccount);
  add("POST /v1/account/keys", createOwnKey, 201);
  add("DELETE /v1/account/keys/:accessKey", removeOwnKey, 204);
  add("GET /v1/capacity", getCapacity);
  add("GET /v1/disks", listDisks);
  add("GET /v1/hosts", listHosts);
  add("PUT /v1/hosts/:host/drain", drainHost, 202);
  add("DELETE /v1/hosts/:host/drain", cancelDrain);
  add("PUT /v1/hosts/:host/maintenance", enterMaintenance);
  add("DELETE /v1/hosts/:host/maintenance", exitMaintenance);
  addVolumeQueries(routes);
  addVolumeChanges(routes);
  addFileSystemRoutes(routes);
  addDoctorRoute(routes);
}

function addVolumeQueries({ app, context, contextOf }: RouteContext): void {
  app.get(
    "/v1/volumes",
    {
      config,
      schema: { summary: "List volumes", querystring: listQuery, response: { 200: volumePage } },
    },
    async (request) => await context.volumes.list(contextOf(request), request.query),
  );
  app.get(
    "/v1/volumes/:volume",
    {
      config,
      schema: { summary: "Get a volume", params: volumeParams, response: { 200: volumeDetail } },
    },
    async (request) => {
      const { volume } = request.params;
      const detail = await context.volumes.describe(contextOf(request), volume);
      const daemons = await readRegistrations(context.zookeeper, "nbd");
      const servers = listUrls({ daemons }, request.headers.host);
      return { ...detail, urls: [...new Set(servers.map(({ url }) => `${url}/${volume}`))] };
    },
  );
  const summary = "Measure the space that a volume and its snapshots use";
  app.get(
    "/v1/volumes/:volume/usage",
    { config, schema: { summary, params: volumeParams, response: { 200: volumeUsage } } },
    async (request) => await context.volumes.measure(contextOf(request), request.params.volume),
  );
}

function addVolumeChanges(routes: RouteContext): void {
  const { volumes } = routes.context;
  // Grants have their own limit, so that stuck changes do not delay the fencing of a failed host.
  const [limitChange, limitGrant] = [limitOperations(), limitOperations()];
  const add = <F extends Fields>(
    route: Route,
    operation: Operation<F, VolumeRecord>,
    status = 200,
    options?: { isCancellable: boolean },
  ) =>
    addRoute(routes, route, operation, {
      status,
      output: volumeEntry,
      respond: (run, userId) => limitChange(() => volumes.change(run), userId),
      ...options,
    });
  add("POST /v1/volumes", createVolume, 201);
  add("PUT /v1/volumes/:volume", ensureVolume);
  add("PATCH /v1/volumes/:volume", resizeVolume);
  add("DELETE /v1/volumes/:volume", removeVolume, 202);
  add("POST /v1/volumes/:volume/clones", cloneVolume, 201);
  add("POST /v1/volumes/:volume/flatten", flattenVolume, 202);
  add("POST /v1/volumes/:volume/snapshots", createSnapshot, 201);
  add("PUT /v1/volumes/:volume/snapshots/:snapshot", ensureSnapshot);
  add("DELETE /v1/volumes/:volume/snapshots/:snapshot", removeSnapshot);
  add("POST /v1/volumes/:volume/snapshots/:snapshot/rollback", rollBackVolume, 200, {
    isCancellable,
  });
  add("POST /v1/volumes/:volume/snapshots/:snapshot/clones", cloneVolume, 201);
  const initiator = "/v1/volumes/:volume/initiators/:initiator";
  const respond = (run: () => Promise<unknown>, userId: string) =>
    limitGrant(() => volumes.admit(run), userId);
  addRoute(routes, `PUT ${initiator}`, grantInitiator, { respond, isCancellable });
  addRoute(routes, `DELETE ${initiator}`, revokeInitiator, { respond, isCancellable, status: 204 });
  // This is not an operation: it only queues the work that an earlier one left.
  const summary = "Continue a volume's pending work";
  routes.app.post(
    "/v1/volumes/:volume/resume",
    { config, schema: { summary, params: volumeParams, response: { 202: volumeEntry } } },
    async (request, reply) =>
      reply
        .status(202)
        .send(await volumes.resume(routes.contextOf(request), request.params.volume)),
  );
}

function addFileSystemRoutes(routes: RouteContext): void {
  const { context } = routes;
  const respond = limitOperations();
  /** The IDs of the file systems whose objects this process is deleting. */
  const removals = new Set<string>();
  const remove = (run: () => Promise<FileSystemRecord>) =>
    describeResult(context, async (fileSystems) => {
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
  addRoute(routes, "GET /v1/file-systems", listFileSystems, { respond });
  addRoute(routes, "POST /v1/file-systems", createFileSystem, { respond, status: 201 });
  addRoute(routes, "GET /v1/file-systems/:name", getFileSystem, { respond });
  addRoute(routes, "PATCH /v1/file-systems/:name", updateFileSystem, { respond });
  addRoute(routes, "DELETE /v1/file-systems/:name", removeFileSystem, {
    status: 202,
    output: fileSystemEntry,
    respond: (run, userId) => respond(() => remove(run), userId),
  });
  const grant = "/v1/file-systems/:name/grants/:host";
  addRoute(routes, `PUT ${grant}`, grantFileSystem, { respond, isCancellable, status: 204 });
  addRoute(routes, `DELETE ${grant}`, revokeFileSystem, {
    isCancellable,
    respond: limitOperations(),
    status: 204,
  });
  // These have their own limits, so that requests to a stuck server do not block the other routes.
  addRoute(routes, "GET /v1/nfs-clients", listNfsClients, { respond: limitOperations() });
  addRoute(routes, "DELETE /v1/nfs-clients/:id", evictNfsClient, { respond: limitOperations() });
}
