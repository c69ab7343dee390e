import { describe, expect, test } from "vitest";
import { fail, limit, StepFailure } from "../../../osd/op/step-failure.ts";

test("a failure has the code that the client gets", () => {
  expect(() => fail("NOT_FOUND", "no such object")).toThrow(
    expect.objectContaining({ code: "NOT_FOUND", message: "no such object" }),
  );
});

describe("limit", () => {
  test("lets pass what is exactly as large as allowed", () => {
    expect(() => limit("it has", 7, 7)).not.toThrow();
  });

  test("says what is too large, by how much, and how much is allowed", () => {
    expect(() => limit("it has", 8, 7, "rows")).toThrow("it has 8 rows; 7 are allowed");
    expect(() => limit("it has", 8, 7)).toThrow(StepFailure);
  });
});
