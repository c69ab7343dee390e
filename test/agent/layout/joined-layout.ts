import type { JoinedLayout } from "../../../agent/layout/layout.ts";

/** A host with the roles monitor, osd and gateway. */
export const JOINED_LAYOUT: JoinedLayout = {
  format: 2,
  cluster: "x",
  address: "10.0.0.2",
  tls: true,
  daemons: [
    { name: "osd.1", host: "host2", disk: "/mnt/disk1" },
    { name: "mon.2" },
    { name: "gateway.host2" },
  ],
  ports: { "osd.1": 6802, "osd.1 heartbeat": 6803, "gateway.host2": 443 },
  member: {
    id: 2,
    name: "host2",
    hasClusterKey: true,
    coordinator: "10.0.0.2:2181",
    serverLines: ["server.2=10.0.0.2:2888:3888:participant;10.0.0.2:2181"],
  },
};
