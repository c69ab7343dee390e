/** The parts of CSI 1.x, and of the kubelet's plug-in registration, that the drivers use. */
import {
  bool,
  enumeration,
  int32,
  int64,
  message,
  repeated,
  service,
  string,
  stringMap,
  type TypeOf,
} from "./protobuf.ts";

const empty = message({});
const volumeId = [1, string, "required"] as const;

const accessMode = enumeration({
  SINGLE_NODE_WRITER: 1,
  SINGLE_NODE_READER_ONLY: 2,
  MULTI_NODE_READER_ONLY: 3,
  MULTI_NODE_SINGLE_WRITER: 4,
  MULTI_NODE_MULTI_WRITER: 5,
});

const capability = message({
  block: [1, empty],
  mount: [2, message({ fsType: [1, string], mountFlags: [2, repeated(string)] })],
  accessMode: [3, message({ mode: [1, accessMode] })],
});
export type Capability = TypeOf<typeof capability>;

const capacityRange = message({ requiredBytes: [1, int64], limitBytes: [2, int64] });
export type CapacityRange = TypeOf<typeof capacityRange>;

const contentSource = message({
  snapshot: [1, message({ snapshotId: [1, string] })],
  volume: [2, message({ volumeId: [1, string] })],
});
export type ContentSource = TypeOf<typeof contentSource>;

const volume = message({
  capacityBytes: [1, int64],
  volumeId: [2, string],
  contentSource: [4, contentSource],
});

const snapshot = message({
  sizeBytes: [1, int64],
  snapshotId: [2, string],
  sourceVolumeId: [3, string],
  creationTime: [4, message({ seconds: [1, int64], nanos: [2, int32] })],
  readyToUse: [5, bool],
});
export type Snapshot = TypeOf<typeof snapshot>;

const usage = message({
  available: [1, int64],
  total: [2, int64],
  used: [3, int64],
  unit: [4, enumeration({ BYTES: 1, INODES: 2 })],
});

function feature<Name extends string>(values: Record<Name, number>) {
  return message({ type: [1, enumeration(values)] });
}

function featureList<Name extends string>(values: Record<Name, number>) {
  return message({ capabilities: [1, repeated(message({ rpc: [1, feature(values)] }))] });
}

export function listFeatures<const Name extends string>(...types: Name[]) {
  return { capabilities: types.map((type) => ({ rpc: { type } })) };
}

const pluginFeature = message({
  service: [1, feature({ CONTROLLER_SERVICE: 1 })],
  volumeExpansion: [2, feature({ ONLINE: 1 })],
});

export const IDENTITY = service("csi.v1.Identity", {
  GetPluginInfo: [empty, message({ name: [1, string], vendorVersion: [2, string] })],
  GetPluginCapabilities: [empty, message({ capabilities: [1, repeated(pluginFeature)] })],
  Probe: [empty, empty],
});

export const CONTROLLER = service("csi.v1.Controller", {
  ControllerGetCapabilities: [
    empty,
    featureList({
      CREATE_DELETE_VOLUME: 1,
      PUBLISH_UNPUBLISH_VOLUME: 2,
      GET_CAPACITY: 4,
      CREATE_DELETE_SNAPSHOT: 5,
      LIST_SNAPSHOTS: 6,
      CLONE_VOLUME: 7,
      PUBLISH_READONLY: 8,
      EXPAND_VOLUME: 9,
    }),
  ],
  CreateVolume: [
    message({
      name: [1, string, "required"],
      capacityRange: [2, capacityRange],
      volumeCapabilities: [3, repeated(capability), "required"],
      parameters: [4, stringMap],
      volumeContentSource: [6, contentSource],
    }),
    message({ volume: [1, volume] }),
  ],
  DeleteVolume: [message({ volumeId }), empty],
  ControllerPublishVolume: [
    message({
      volumeId,
      nodeId: [2, string, "required"],
      volumeCapability: [3, capability, "required"],
      readonly: [4, bool],
    }),
    message({ publishContext: [1, stringMap] }),
  ],
  ControllerUnpublishVolume: [message({ volumeId, nodeId: [2, string] }), empty],
  ControllerExpandVolume: [
    message({ volumeId, capacityRange: [2, capacityRange, "required"] }),
    message({ capacityBytes: [1, int64], nodeExpansionRequired: [2, bool] }),
  ],
  ValidateVolumeCapabilities: [
    message({ volumeId, volumeCapabilities: [3, repeated(capability), "required"] }),
    message({
      confirmed: [1, message({ volumeCapabilities: [2, repeated(capability)] })],
      message: [2, string],
    }),
  ],
  GetCapacity: [
    message({ parameters: [2, stringMap] }),
    message({ availableCapacity: [1, int64] }),
  ],
  CreateSnapshot: [
    message({ sourceVolumeId: volumeId, name: [2, string, "required"] }),
    message({ snapshot: [1, snapshot] }),
  ],
  DeleteSnapshot: [message({ snapshotId: [1, string, "required"] }), empty],
  ListSnapshots: [
    message({
      maxEntries: [1, int32],
      startingToken: [2, string],
      sourceVolumeId: [3, string],
      snapshotId: [4, string],
    }),
    message({
      entries: [1, repeated(message({ snapshot: [1, snapshot] }))],
      nextToken: [2, string],
    }),
  ],
});

export const NODE = service("csi.v1.Node", {
  NodeGetCapabilities: [
    empty,
    featureList({ STAGE_UNSTAGE_VOLUME: 1, GET_VOLUME_STATS: 2, EXPAND_VOLUME: 3 }),
  ],
  NodeGetInfo: [empty, message({ nodeId: [1, string] })],
  NodeStageVolume: [
    message({
      volumeId,
      publishContext: [2, stringMap],
      stagingTargetPath: [3, string, "required"],
      volumeCapability: [4, capability, "required"],
    }),
    empty,
  ],
  NodeUnstageVolume: [message({ volumeId, stagingTargetPath: [2, string, "required"] }), empty],
  NodePublishVolume: [
    message({
      volumeId,
      stagingTargetPath: [3, string, "required"],
      targetPath: [4, string, "required"],
      volumeCapability: [5, capability, "required"],
      readonly: [6, bool],
    }),
    empty,
  ],
  NodeUnpublishVolume: [message({ volumeId, targetPath: [2, string, "required"] }), empty],
  NodeGetVolumeStats: [
    message({ volumeId, volumePath: [2, string, "required"] }),
    message({ usage: [1, repeated(usage)] }),
  ],
  NodeExpandVolume: [
    message({
      volumeId,
      volumePath: [2, string, "required"],
      capacityRange: [3, capacityRange],
      stagingTargetPath: [4, string],
    }),
    message({ capacityBytes: [1, int64] }),
  ],
});

export const REGISTRATION = service("pluginregistration.Registration", {
  GetInfo: [
    empty,
    message({ type: [1, string], name: [2, string], supportedVersions: [4, repeated(string)] }),
  ],
  NotifyRegistrationStatus: [message({ pluginRegistered: [1, bool], error: [2, string] }), empty],
});
