/** One object on which tests call class methods sequentially. */

import {
  type ClassMethod,
  call,
  classErrorCode,
  decodeOutput,
} from "../../../client/class/class-method.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import type { Failure, ObjectStep } from "../../../cluster/message/osd-op.ts";
import { applyChange, type FakeObject, planFake } from "../op/fake-object.ts";

export class ClassFixture {
  object: FakeObject | undefined;
  wallMs = 1_000_000;
  /** The omap size that the last change recorded. */
  omapBytes = 0;

  /** Returns the output, or else the method's error code or the operation's failure code. */
  async call<Input, Output>(
    method: ClassMethod<Input, Output>,
    input: Input,
    client = "client.a",
  ): Promise<Output | string> {
    const outcome = await this.operate([call(method, input)], client);
    return Array.isArray(outcome)
      ? decodeOutput(method, outcome[0])
      : (classErrorCode(outcome) ?? outcome.code);
  }

  /** Like `call`, but throws if the method fails. */
  async callOk<Input, Output>(method: ClassMethod<Input, Output>, input: Input): Promise<Output> {
    const output = await this.call(method, input);
    if (typeof output === "string") throw new Error(output);
    return output;
  }

  async operate(steps: readonly ObjectStep[], client = "client.a") {
    const { object, wallMs } = this;
    const planned = await planFake(object, steps, { client: peerName(client), wallMs });
    if (planned.type === "corrupt") throw new Error("unexpected corruption");
    if (planned.type === "failed") return planned.failure as Failure;
    if (planned.type === "change") {
      this.object = applyChange(object, planned.change, planned.payload);
      this.omapBytes = planned.change.omapBytes;
    }
    return [...planned.results];
  }
}
