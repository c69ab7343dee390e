/**
 * Messages to and from a host agent, the process that starts and stops a host's daemons. Each host
 * has one agent, whose peer name is `agent.<uuid>`. A joined host uses its name as the UUID.
 */
import { osdIdCodec } from "../map/osd-info.ts";
import {
  bool,
  bytes,
  list,
  map,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u53,
} from "../wire/codec.ts";
import { createRegistry, type MessageOf, messageBody } from "../wire/registry.ts";
import { versioned } from "../wire/versioned.ts";
import { diskExposure, diskReport } from "./disk.ts";
import { DOCTOR_MESSAGES } from "./doctor.ts";

const MAX_DAEMONS = 4_096;

const serverRole = oneOf("gateway", "nbd", "nfs");
const osdDisks = { disk: str, metadataDisk: optional(str) };
const newOsd = messageBody({ ...osdDisks, osd: osdIdCodec, uuid: str, credential: str });
/** `path` is the disk's real path, and `problem` the reason that the host cannot run the OSD. */
const foundOsd = record({ cluster: str, uuid: str, path: str, problem: optional(str) });
export type FoundOsd = TypeOf<typeof foundOsd>;
const done = record({ text: str, osd: optional(osdIdCodec) });

const demoLoadReport = record({
  state: oneOf("running", "cleaning up", "finished"),
  requests: u53,
  /** Includes reads that returned the wrong data. */
  failures: u53,
  slowestMs: u53,
  lastError: optional(str),
});
export type DemoLoadReport = TypeOf<typeof demoLoadReport>;

/** The key files that a host needs, and the public key to encrypt them for. */
export const keyRequest = record({
  host: str,
  address: str,
  hasClusterKey: bool,
  credentials: list(record({ name: str, role: oneOf("osd", "gateway", "nbd", "nfs", "client") }), {
    max: MAX_DAEMONS,
  }),
  /** DER-encoded SubjectPublicKeyInfo. */
  publicKey: bytes,
});
export type KeyRequest = TypeOf<typeof keyRequest>;
export type KeyNeeds = Omit<KeyRequest, "publicKey">;

/** The contents of key files, by the name of the credential or CLUSTER_KEY_FILE. */
export const hostKeyFiles = map(str, str, { max: MAX_DAEMONS });
export type HostKeyFiles = TypeOf<typeof hostKeyFiles>;
export const CLUSTER_KEY_FILE = "the cluster key";

export const agentRegistry = createRegistry(
  {
    ...DOCTOR_MESSAGES,
    /** Restarts a stopped or killed OSD. */
    startOsd: { id: 0x0600, body: messageBody({ osd: osdIdCodec }) },
    /** Kills an OSD. It stays down until `startOsd`. */
    killOsd: { id: 0x0601, body: messageBody({ osd: osdIdCodec }) },
    /** Creates an OSD. The agent chooses the host if none is given. */
    addOsd: { id: 0x0602, body: messageBody({ host: optional(str) }) },
    /** Stops all daemons and then the agent. The agent's exit signals completion. */
    shutdown: { id: 0x0603, body: messageBody({}) },
    queryAgent: { id: 0x0604, body: messageBody({}) },
    /** Deletes the data of a stopped or killed OSD. */
    removeOsd: { id: 0x0605, body: messageBody({ osd: osdIdCodec }) },
    /** Stops an OSD gracefully. It stays down until `startOsd`. */
    stopOsd: { id: 0x0606, body: messageBody({ osd: osdIdCodec }) },
    /** Corrupts one replica on an OSD and starts a scrub that repairs it, as a demonstration. */
    corruptReplica: { id: 0x0607, body: messageBody({ osd: osdIdCodec }) },
    /** Only the agent of `kelp up` has a demo load. */
    setDemoLoad: { id: 0x0680, body: messageBody({ isRunning: bool }) },
    queryDemoLoad: { id: 0x0681, body: messageBody({}) },
    demoLoad: { id: 0x0682, body: messageBody({ load: optional(demoLoadReport) }) },
    queryDaemons: { id: 0x0608, body: messageBody({}) },
    /** Stops a daemon gracefully and starts it again. The response waits until it is ready. */
    restartDaemon: { id: 0x0609, body: messageBody({ name: str }) },
    /** Checks that `addDisk` would accept the directory. */
    checkDisk: { id: 0x060a, body: messageBody(osdDisks) },
    /** Checks that a disk is mounted at each directory. */
    checkMounts: { id: 0x0677, body: messageBody(osdDisks) },
    /** Runs an OSD whose ID and credential the sender has obtained. */
    addDisk: { id: 0x060b, body: newOsd },
    /** With `osd`, probes and reports only that OSD's disks. */
    queryDisks: { id: 0x0670, body: messageBody({ osd: optional(osdIdCodec) }) },
    disks: { id: 0x0671, body: messageBody({ disks: list(diskReport, { max: MAX_DAEMONS }) }) },
    /** Checks the new disks for `osd`. An interrupted attempt may have left the store `uuid` there. */
    checkReplacement: {
      id: 0x0672,
      body: messageBody({ ...osdDisks, osd: osdIdCodec, uuid: str, keepsOld: bool, force: bool }),
    },
    /** `uuid` is absent if the disk is empty. */
    newDisk: {
      id: 0x0673,
      body: messageBody({ uuid: optional(str), bytes: u53, deviceClass: optional(str) }),
    },
    /** Like `addDisk`, but takes the place of a stopped OSD with the same ID. */
    replaceDisk: { id: 0x0674, body: newOsd },
    /** Like `removeOsd`, but does not touch the data disk. */
    forgetOsd: { id: 0x0675, body: messageBody({ osd: osdIdCodec }) },
    /** Restarts a stopped OSD of `kelp up` with an empty store. */
    resetOsd: { id: 0x0676, body: messageBody({ osd: osdIdCodec, uuid: str }) },
    /** Looks for an OSD on a disk. */
    identifyDisk: { id: 0x06a0, body: messageBody(osdDisks) },
    diskIdentity: { id: 0x06a1, body: messageBody({ found: optional(foundOsd) }) },
    /** Like `addDisk`, for a disk that already holds the OSD. */
    adoptDisk: { id: 0x06a2, body: newOsd },
    /** Stops the daemons of a host that has no OSDs left, and deletes its keys. */
    leaveCluster: { id: 0x060c, body: messageBody({}) },
    /** Checks that `addServer` could listen. */
    checkServer: { id: 0x060d, body: messageBody({ role: serverRole, listen: optional(str) }) },
    /** Runs a server with a credential that the sender has obtained. Restarts a running one. */
    addServer: {
      id: 0x060e,
      body: messageBody({ role: serverRole, listen: optional(str), credential: str }),
    },
    removeServer: { id: 0x060f, body: messageBody({ role: serverRole }) },
    /** Checks that the floating address IP/PREFIX is unused, and that the host could hold it. */
    checkAddress: { id: 0x0650, body: messageBody({ address: str }) },
    queryExposures: { id: 0x06b0, body: messageBody({}) },
    exposures: {
      id: 0x06b1,
      body: messageBody({ disks: list(diskExposure, { max: MAX_DAEMONS }) }),
    },
    queryKeys: { id: 0x0620, body: messageBody({}) },
    /** Starts a key rotation with encrypted `hostKeyFiles`. The agent then restarts itself. */
    installKeys: { id: 0x0621, body: messageBody({ stageId: str, sealed: bytes }) },
    /** Makes the new key current in each key file. The agent then restarts itself. */
    advanceKeys: { id: 0x0622, body: messageBody({ stageId: str, keepsPrevious: bool }) },

    /** `outdated` lists the daemons that have not restarted since their key files changed. */
    keyStatus: {
      id: 0x0614,
      body: messageBody({
        stageId: str,
        request: keyRequest,
        outdated: list(str, { max: MAX_DAEMONS }),
      }),
    },
    agentDone: { id: 0x0610, body: versioned(1, done) },
    agentError: { id: 0x0611, body: messageBody({ message: str }) },
    agent: { id: 0x0612, body: messageBody({ pid: u53 }) },
    /** The daemons that should run. A host's agent lists itself last. */
    daemons: {
      id: 0x0613,
      body: messageBody({
        daemons: list(record({ name: str, isRunning: bool }), { max: MAX_DAEMONS }),
      }),
    },
  },
  ({ role }) => role === "admin",
);
export type AgentMessage = MessageOf<typeof agentRegistry>;
export type AgentDone = TypeOf<typeof done>;
