/** What is done to a cluster. Daemons are called as `kelp up` calls them: mon.1, osd.0, gateway.2. */

/** Whoever holds that office when it is looked for. */
export const CONTROLLER = "the controller";

/** Gray failures of one OSD, made with firewall rules on its host. */
export const FIREWALL_FAULTS = [
  "drop inbound data",
  "drop inbound heartbeats",
  "drop both inbound ports",
  "drop outbound data",
  "drop data to one peer",
  "reject inbound data",
  "reject both inbound ports",
] as const;

export interface FirewallFault {
  readonly type: "firewall";
  readonly kind: (typeof FIREWALL_FAULTS)[number];
  readonly osd: number;
  readonly forMs: number;
}

export type Fault =
  | FirewallFault
  /** kill -9; whoever watches over it starts it again. */
  | { readonly type: "kill"; readonly daemon: string }
  /** As when the power fails: all at once. */
  | { readonly type: "killAll" }
  /** SIGSTOP, and SIGCONT later: it does not know that it was away. */
  | { readonly type: "stop"; readonly daemon: string; readonly forMs: number }
  | { readonly type: "fillDisk"; readonly osd: number; readonly forMs: number }
  /** A byte of its largest table is another one when it comes back. */
  | { readonly type: "damageCopies"; readonly osd: number }
  /** SIGTERM to one after the other, each when the one before serves again and no PG would be without enough copies. */
  | { readonly type: "restartAll" }
  | { readonly type: "addOsd" }
  | { readonly type: "removeOsd"; readonly osd: number }
  /** All that runs there is up and hears nobody. */
  | { readonly type: "cutOff"; readonly host: number; readonly forMs: number }
  /** What the first sends to the second is lost, and nothing else. */
  | {
      readonly type: "loseOneWay";
      readonly from: number;
      readonly to: number;
      readonly forMs: number;
    };

/** What is measured together. */
export function kindOfFault(fault: Fault): string {
  switch (fault.type) {
    case "kill":
      return `kill -9 ${nounOf(fault.daemon)}`;
    case "killAll":
      return "kill -9 everything";
    case "stop":
      return `stop ${nounOf(fault.daemon)}`;
    case "fillDisk":
      return "full disk";
    case "damageCopies":
      return "corrupted copies";
    case "restartAll":
      return "rolling restart";
    case "addOsd":
      return "add an OSD";
    case "removeOsd":
      return "remove an OSD";
    case "cutOff":
      return "cut off a host";
    case "firewall":
      return fault.kind;
    case "loseOneWay":
      return "one-way loss";
  }
}

export function isGrayKind(kind: string): boolean {
  return kind === "one-way loss" || FIREWALL_FAULTS.some((each) => each === kind);
}

export function describeFault(fault: Fault): string {
  const time = "forMs" in fault ? ` for ${(fault.forMs / 1_000).toFixed(1)} s` : "";
  switch (fault.type) {
    case "kill":
      return `kill -9 ${fault.daemon}`;
    case "killAll":
    case "restartAll":
    case "addOsd":
      return kindOfFault(fault);
    case "stop":
      return `stop ${fault.daemon}${time}`;
    case "fillDisk":
      return `fill the disk of osd.${fault.osd}${time}`;
    case "damageCopies":
      return `damage copies on osd.${fault.osd}`;
    case "removeOsd":
      return `remove osd.${fault.osd}`;
    case "cutOff":
      return `cut off host h${fault.host}${time}`;
    case "firewall":
      return `osd.${fault.osd}: ${fault.kind}${time}`;
    case "loseOneWay":
      return `lose what h${fault.from} sends to h${fault.to}${time}`;
  }
}

function nounOf(daemon: string): string {
  if (daemon === CONTROLLER) return daemon;
  if (daemon.startsWith("osd")) return "an OSD";
  return daemon.startsWith("mon") ? "a monitor" : "a gateway";
}
