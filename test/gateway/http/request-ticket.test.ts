import { IncomingMessage, ServerResponse } from "node:http";
import { Socket } from "node:net";
import { expect, test } from "vitest";
import { Admission } from "../../../gateway/http/admission.ts";
import { RequestTicket } from "../../../gateway/http/request-ticket.ts";
import type { HttpRequest } from "../../../gateway/s3/protocol/request.ts";
import { MIN_TRANSFER_BYTES } from "../../../gateway/ticket.ts";
import { FakeClock } from "../store/fake-cluster.ts";

function createTicket(unsentBytes: number) {
  const admission = new Admission({ clock: new FakeClock(), users: { byId: () => undefined } });
  const socket = Object.defineProperty(new Socket(), "writableLength", { value: unsentBytes });
  const raw = new IncomingMessage(socket);
  const ticket = new RequestTicket(admission, raw, { remoteAddress: "192.0.2.1" } as HttpRequest);
  return { ticket, response: new ServerResponse(raw), budget: admission.memory.budget };
}

test("an unsent response stays charged if a transfer releases memory after the end", async () => {
  const { ticket, response, budget } = createTicket(MIN_TRANSFER_BYTES);
  await ticket.reserve(MIN_TRANSFER_BYTES);
  ticket.end(response);
  ticket.release(MIN_TRANSFER_BYTES);
  expect(budget.used).toBe(MIN_TRANSFER_BYTES);
  response.emit("close");
  expect(budget.used).toBe(0);
});

test("a reservation that is granted after the end is not charged", async () => {
  const { ticket, response, budget } = createTicket(0);
  const reserving = ticket.reserve(MIN_TRANSFER_BYTES);
  ticket.end(response);
  await reserving;
  expect(budget.used).toBe(0);
});
