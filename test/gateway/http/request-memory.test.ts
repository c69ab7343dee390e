import { expect, test } from "vitest";
import { chooseUnsentCharge, UNCHARGED_BYTES } from "../../../gateway/http/request-memory.ts";

const MIB = 1 << 20;

test.each([
  { unsentBytes: UNCHARGED_BYTES, floorBytes: 0, isClosed: false, charge: "none" },
  { unsentBytes: UNCHARGED_BYTES, floorBytes: MIB, isClosed: false, charge: "none" },
  { unsentBytes: MIB, floorBytes: MIB, isClosed: true, charge: "none" },
  { unsentBytes: MIB, floorBytes: MIB, isClosed: false, charge: "reservation" },
  { unsentBytes: MIB + 1, floorBytes: MIB, isClosed: false, charge: "connection" },
  { unsentBytes: UNCHARGED_BYTES + 1, floorBytes: 0, isClosed: false, charge: "connection" },
])("charges an unsent response: %j", ({ unsentBytes, floorBytes, isClosed, charge }) => {
  expect(chooseUnsentCharge(unsentBytes, floorBytes, isClosed)).toBe(charge);
});
