import { expect } from "vitest";

/** Expects `promise` to reject with this error code, and with a message that includes `text`. */
export async function expectRejection(
  promise: Promise<unknown>,
  code: string,
  text = "",
): Promise<void> {
  await expect(promise).rejects.toMatchObject({ code, message: expect.stringContaining(text) });
}
