/** The dashboard's pages. Each is loaded when it is first opened. */
import {
  CloudUpload,
  Computer,
  Database,
  FolderOpen,
  FolderTree,
  Gauge,
  HardDrive,
  History,
  type IconNode,
  KeyRound,
  KeySquare,
  Network,
  Server,
  Shuffle,
  SlidersHorizontal,
  Stethoscope,
  Users,
  Webhook,
} from "lucide";
import type { ComponentType } from "preact";

export interface PageEntry {
  readonly id: string;
  readonly title: string;
  readonly icon: IconNode;
  /** Whether users who are not admins may open it. */
  readonly isForAllUsers?: boolean;
  readonly load: () => Promise<ComponentType>;
}

/** The pages by navigation heading. */
export const PAGE_GROUPS: Readonly<Record<string, readonly PageEntry[]>> = {
  Status: [
    {
      id: "overview",
      title: "Overview",
      icon: Gauge,
      load: async () => (await import("../pages/overview/overview.tsx")).OverviewPage,
    },
    {
      id: "cluster",
      title: "Cluster",
      icon: Server,
      load: async () => (await import("../pages/cluster/cluster.tsx")).ClusterPage,
    },
    {
      id: "hosts",
      title: "Hosts",
      icon: Computer,
      load: async () => (await import("../pages/cluster/hosts.tsx")).HostsPage,
    },
    {
      id: "doctor",
      title: "Doctor",
      icon: Stethoscope,
      load: async () => (await import("../pages/doctor/doctor.tsx")).DoctorPage,
    },
  ],
  Storage: [
    {
      id: "buckets",
      title: "Buckets",
      icon: FolderOpen,
      isForAllUsers: true,
      load: async () => (await import("../pages/buckets/buckets.tsx")).BucketsPage,
    },
    {
      id: "volumes",
      title: "Volumes",
      icon: HardDrive,
      load: async () => (await import("../pages/volumes/volumes.tsx")).VolumesPage,
    },
    {
      id: "file-systems",
      title: "File systems",
      icon: FolderTree,
      load: async () => (await import("../pages/file-systems/file-systems.tsx")).FileSystemsPage,
    },
    {
      id: "off-site",
      title: "Off-site",
      icon: CloudUpload,
      load: async () => (await import("../pages/off-site/off-site.tsx")).OffSitePage,
    },
  ],
  S3: [
    {
      id: "account",
      title: "My keys",
      icon: KeySquare,
      isForAllUsers: true,
      load: async () => (await import("../pages/users/account.tsx")).AccountPage,
    },
    {
      id: "users",
      title: "Users",
      icon: Users,
      load: async () => (await import("../pages/users/users.tsx")).UsersPage,
    },
    {
      id: "encryption",
      title: "Encryption",
      icon: KeyRound,
      load: async () => (await import("../pages/encryption/encryption.tsx")).EncryptionPage,
    },
    {
      id: "webhooks",
      title: "Webhooks",
      icon: Webhook,
      load: async () => (await import("../pages/webhooks/webhooks.tsx")).WebhooksPage,
    },
  ],
  Advanced: [
    {
      id: "pools",
      title: "Pools",
      icon: Database,
      load: async () => (await import("../pages/pools/pools.tsx")).PoolsPage,
    },
    {
      id: "placement",
      title: "Placement",
      icon: Shuffle,
      load: async () => (await import("../pages/placement/placement.tsx")).PlacementPage,
    },
    {
      id: "monitors",
      title: "Monitors",
      icon: Network,
      load: async () => (await import("../pages/monitors/monitors.tsx")).MonitorsPage,
    },
    {
      id: "configuration",
      title: "Configuration",
      icon: SlidersHorizontal,
      load: async () =>
        (await import("../pages/configuration/configuration.tsx")).ConfigurationPage,
    },
    {
      id: "history",
      title: "Map history",
      icon: History,
      load: async () => (await import("../pages/history/history.tsx")).HistoryPage,
    },
  ],
};
