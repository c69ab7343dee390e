/** The dashboard's pages. Each is loaded when it is first opened. */
import {
  Activity,
  CloudUpload,
  FolderOpen,
  FolderTree,
  Gauge,
  HardDrive,
  type IconNode,
  Server,
  Settings,
  Shuffle,
  Users,
} from "lucide";
import type { View } from "../ui/views.tsx";

export interface PageEntry extends Required<View> {
  readonly icon: IconNode;
  /** The label for the role user, which can open only the pages that have one. */
  readonly userLabel?: string;
}

export const PAGES: readonly PageEntry[] = [
  {
    id: "overview",
    label: "Overview",
    icon: Gauge,
    load: async () => (await import("../pages/overview/overview.tsx")).OverviewPage,
  },
  {
    id: "cluster",
    label: "Cluster",
    icon: Server,
    load: async () => (await import("../pages/cluster/cluster.tsx")).ClusterPage,
  },
  {
    id: "activity",
    label: "Activity",
    icon: Activity,
    load: async () => (await import("../pages/activity/activity.tsx")).ActivityPage,
  },
  {
    id: "placement",
    label: "Placement",
    icon: Shuffle,
    load: async () => (await import("../pages/placement/placement.tsx")).PlacementPage,
  },
  {
    id: "buckets",
    label: "Buckets",
    userLabel: "Buckets",
    icon: FolderOpen,
    load: async () => (await import("../pages/buckets/buckets.tsx")).BucketsPage,
  },
  {
    id: "volumes",
    label: "Volumes",
    icon: HardDrive,
    load: async () => (await import("../pages/volumes/volumes.tsx")).VolumesPage,
  },
  {
    id: "file-systems",
    label: "File systems",
    icon: FolderTree,
    load: async () => (await import("../pages/file-systems/file-systems.tsx")).FileSystemsPage,
  },
  {
    id: "backup",
    label: "Backup",
    icon: CloudUpload,
    load: async () => (await import("../pages/backup/backup.tsx")).BackupPage,
  },
  {
    id: "users",
    label: "Users",
    userLabel: "My keys",
    icon: Users,
    load: async () => (await import("../pages/users/users.tsx")).UsersPage,
  },
  {
    id: "settings",
    label: "Settings",
    icon: Settings,
    load: async () => (await import("../pages/settings/settings.tsx")).SettingsPage,
  },
];
