/** The settings for marking OSDs down and out; see controller-config.ts. Times are in ms. */

export interface MembershipOptions {
  readonly heartbeatGrace: number;
  readonly heartbeatGraceMax: number;
  readonly absenceInterval: number;
  /** 0 disables automatic mark-out. */
  readonly downOutInterval: number;
  readonly minInRatio: number;
  /** A CRUSH type name. An unknown name, such as "none", disables the limit. */
  readonly downOutSubtreeLimit: string;
  readonly markdownCountMax: number;
  readonly markdownPeriod: number;
  readonly readmissionDelayMax: number;
  readonly crushUpdateOnStart: boolean;
}
