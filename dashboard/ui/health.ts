import type { HealthStatus } from "../../cluster/message/query.ts";
import type { Tone } from "./layout.tsx";

export const HEALTH: Readonly<Record<HealthStatus, { label: string; tone: Tone }>> = {
  HEALTH_OK: { label: "Healthy", tone: "good" },
  HEALTH_WARN: { label: "Warning", tone: "warning" },
  HEALTH_ERR: { label: "Error", tone: "bad" },
};
