/** Negotiates the operational parameters of a session (RFC 7143, section 13). */
import { MAX_TRANSFER_SIZE } from "../scsi/block-commands.ts";
import { MAX_SEGMENT_SIZE } from "./protocol.ts";

const MIN_LENGTH = 512;
const MAX_LENGTH = 2 ** 24 - 1;

/** Keys whose result function lets the target choose this value, whatever was offered. */
const FIXED_ANSWERS = new Map([
  ["MaxConnections", "1"],
  ["ErrorRecoveryLevel", "0"],
  ["InitialR2T", "Yes"],
  ["MaxOutstandingR2T", "1"],
  ["DataPDUInOrder", "Yes"],
  ["DataSequenceInOrder", "Yes"],
  ["DefaultTime2Retain", "0"],
  ["IFMarker", "No"],
  ["OFMarker", "No"],
  ["IFMarkInt", "Reject"],
  ["OFMarkInt", "Reject"],
  ["TaskReporting", "RFC3720"],
]);

/** The initial values are the defaults of the RFC. */
export class Parameters {
  hasHeaderDigest = false;
  hasDataDigest = false;
  /** The initiator's MaxRecvDataSegmentLength. */
  maxSendLength = 8 << 10;
  maxBurstLength = 256 << 10;

  /** Applies an offer, and returns the answer. A valid declaration has none. */
  negotiate(key: string, offer: string): string | number | undefined {
    const length = parseNumber(offer, MIN_LENGTH, MAX_LENGTH);
    switch (key) {
      case "HeaderDigest":
      case "DataDigest": {
        const digest = offer.split(",").find((each) => each === "CRC32C" || each === "None");
        this[`has${key}`] = digest === "CRC32C";
        return digest ?? "Reject";
      }
      case "MaxRecvDataSegmentLength":
        if (length === undefined) return "Reject";
        this.maxSendLength = length;
        return undefined;
      case "MaxBurstLength":
        if (length === undefined) return "Reject";
        this.maxBurstLength = Math.min(length, MAX_TRANSFER_SIZE);
        return this.maxBurstLength;
      case "FirstBurstLength":
        if (length === undefined) return "Reject";
        return Math.min(length, MAX_SEGMENT_SIZE, this.maxBurstLength);
      case "ImmediateData":
        return offer === "Yes" || offer === "No" ? offer : "Reject";
      case "DefaultTime2Wait":
        return parseNumber(offer, 0, 3_600) ?? "Reject";
      default:
        return FIXED_ANSWERS.get(key) ?? "NotUnderstood";
    }
  }
}

function parseNumber(text: string, min: number, max: number): number | undefined {
  const value = /^(?:\d+|0x[\da-f]+)$/i.test(text) ? Number(text) : Number.NaN;
  return value >= min && value <= max ? value : undefined;
}
