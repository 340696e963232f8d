import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { callUnaryMethod } from "@connectrpc/connect-query";
import { errorText, isTransient, queryClient, strictTransport, transport } from "./client";
import { toast } from "@/components/Toasts";

/**
 * Calls a method that changes something, then refreshes the page's queries. A request
 * with an idempotency key is repeated through a leader change.
 */
export async function act<I extends DescMessage, O extends DescMessage>(
  method: DescMethodUnary<I, O>,
  input: MessageInitShape<I>,
): Promise<MessageShape<O>> {
  const repeatable = "idempotencyKey" in method.input.field;
  const request = repeatable ? { ...input, idempotencyKey: crypto.getRandomValues(new Uint32Array(4)).join("-") } : input;
  const strict = "noCache" in input && input.noCache === true;
  for (let failures = 0; ; failures++) {
    try {
      const response = await callUnaryMethod(strict ? strictTransport : transport, method, request);
      void queryClient.invalidateQueries();
      return response;
    } catch (error) {
      if (!repeatable || failures === 2 || !isTransient(error)) throw error;
      await new Promise((resolve) => setTimeout(resolve, 500));
    }
  }
}

/** Shows the outcome of an action that has no dialog of its own. */
export async function report(action: Promise<unknown>, success?: string): Promise<void> {
  try {
    await action;
    if (success) toast(success);
  } catch (error) {
    toast(errorText(error), "error");
  }
}
