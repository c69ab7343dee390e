import type { ComponentChildren } from "preact";
import { signIn } from "../client/api.ts";
import { Button, Field, useInput } from "../ui/controls.tsx";
import { useSubmit } from "../ui/overlays.tsx";

export function Splash({ title, children }: { title: string; children: ComponentChildren }) {
  return (
    <main class="splash">
      <div class="card">
        <img src="/logo.svg" alt="" width={44} height={44} />
        <h1>{title}</h1>
        {children}
      </div>
    </main>
  );
}

/** `notice` says why the user has to sign in. */
export function SignInForm({ notice }: { notice?: ComponentChildren }) {
  const accessKey = useInput();
  const secretKey = useInput();
  const { onSubmit, isBusy, errorNotice } = useSubmit(() =>
    signIn({ accessKey: accessKey.value.trim(), secretKey: secretKey.value.trim() }),
  );
  return (
    <form class="stack" onSubmit={onSubmit}>
      <Field label="Access key">
        <input required autocomplete="username" spellcheck={false} {...accessKey} />
      </Field>
      <Field label="Secret key">
        <input required type="password" autocomplete="current-password" {...secretKey} />
      </Field>
      {errorNotice || notice}
      <Button type="submit" kind="primary" isBusy={isBusy}>
        Sign in
      </Button>
      <p class="muted">
        Or run <code>kelp dashboard</code> to get a sign-in link.
      </p>
    </form>
  );
}
