/** The controls that break and repair OSDs, monitors, hosts and the network. */
import { Play, Plus, Zap } from "lucide";
import type { OsdDfRow } from "../../cluster/message/query.ts";
import { useStore } from "../../dashboard/client/store.ts";
import { Button } from "../../dashboard/ui/controls.tsx";
import { Badge, Card, type Tone } from "../../dashboard/ui/layout.tsx";
import type { HostState, MonitorState } from "../cluster/hosts.ts";
import { MAX_HOSTS } from "../cluster/run.ts";
import { act, frame } from "./cluster.ts";

const ROLE_TONES: Readonly<Record<MonitorState["role"], Tone>> = {
  leader: "moving",
  follower: "good",
  "no quorum": "warning",
  down: "bad",
};

/** Follows the process and not the map, which can lag behind or be unavailable. */
export function OsdButton({ row: { osd } }: { row: OsdDfRow }) {
  const osds = useStore(frame)?.hosts.flatMap((host) => host.osds);
  const isRunning = osds?.find((each) => each.osd === osd)?.isRunning;
  const verb = isRunning ? "Kill" : "Restart";
  return (
    <Button
      icon={isRunning ? Zap : Play}
      label={`${verb} osd.${osd}`}
      onClick={() => act(isRunning ? "kill-osd" : "start-osd", osd)}
    >
      {verb}
    </Button>
  );
}

export function HostsCard() {
  const hosts = useStore(frame)?.hosts ?? [];
  const add = hosts.length < MAX_HOSTS && (
    <Button icon={Plus} onClick={() => act("add-osd", hosts.length)}>
      Add a host
    </Button>
  );
  return (
    <Card
      title="Hosts"
      description="Hosts that you cut off reach only each other. The client stays with the others."
      actions={add}
    >
      <ul class="playground-hosts">
        {hosts.map((host, index) => (
          <Host key={host.name} host={host} index={index} />
        ))}
      </ul>
    </Card>
  );
}

function Host({ host, index }: { host: HostState; index: number }) {
  const { name, isRunning, isCutOff, osds, monitors } = host;
  // Corruption restarts the OSD. Its button stays meanwhile, so that it keeps the keyboard's focus.
  const victim = (osds.find((each) => each.isRunning) ?? osds[0])?.osd;
  const button = (text: string, target: string, onClick: () => void) => (
    <Button label={`${text} ${target}`} onClick={onClick}>
      {text}
    </Button>
  );
  return (
    <li>
      <div class="row">
        <strong>{name}</strong>
        <small>{osds.map(({ osd }) => `osd.${osd}`).join(", ")}</small>
        {!isRunning && <Badge tone="bad">no daemon running</Badge>}
        {isCutOff && <Badge tone="warning">cut off</Badge>}
        {monitors.map(({ name: monitor, role }) => (
          <Badge key={monitor} tone={ROLE_TONES[role]}>
            {monitor}: {role === "leader" ? "Paxos leader" : role}
          </Badge>
        ))}
      </div>
      <div class="row">
        {isRunning
          ? button("Power off", name, () => act("kill-host", index))
          : button("Power on", name, () => act("start-host", index))}
        {isCutOff
          ? button("Reconnect", name, () => act("reconnect-host", index))
          : button("Cut off", name, () => act("cut-host", index))}
        {button("Add a disk", `to ${name}`, () => act("add-osd", index))}
        {victim !== undefined &&
          button("Corrupt a replica", `on osd.${victim}`, () => act("corrupt-osd", victim))}
        {monitors.map((monitor) => (
          <MonitorButton key={monitor.name} {...monitor} />
        ))}
      </div>
    </li>
  );
}

function MonitorButton({ index, name, role }: MonitorState) {
  const isDown = role === "down";
  return (
    <Button onClick={() => act(isDown ? "start-monitor" : "kill-monitor", index)}>
      {isDown ? "Restart" : "Kill"} {name}
    </Button>
  );
}
