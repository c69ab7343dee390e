/** An object is stored as k data and m parity fragments. Any k of them suffice to read it. */
export interface ErasureProfile {
  readonly k: number;
  readonly m: number;
}
