/** Layouts as build a499f06c wrote them. Never change these. */

export const OLD_CLUSTER_JSON = {
  format: 1,
  id: "x",
  monitors: 1,
  gateways: 1,
  osds: [
    { id: 0, host: "h0", isKilled: false },
    { id: 1, host: "h1", isKilled: true },
  ],
  blobStore: "files",
  tls: true,
  nfs: false,
  ports: {},
};

export const OLD_HOST_JSON = {
  format: 1,
  id: 2,
  name: "host2",
  address: "10.0.0.2",
  roles: ["monitor", "osd", "gateway"],
  s3Port: 443,
  cluster: "x",
  coordinator: "10.0.0.2:2181",
  serverLines: ["server.2=10.0.0.2:2888:3888:participant;10.0.0.2:2181"],
  osds: [{ id: 1, host: "host2", isKilled: false, disk: "/mnt/disk1", port: 6802 }],
};
