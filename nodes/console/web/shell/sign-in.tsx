import type { JSX } from "preact";
import { useEffect } from "preact/hooks";
import { client } from "../data/client";
import { useTask } from "../data/hooks";
import goose from "../goose.svg";
import { Field, Form } from "../parts/form";
import { Failure } from "../parts/notice";
import { keepAddress, signIn, signInError } from "./session";

export function SignIn(): JSX.Element {
  const [attempt, issuers] = [useTask<void>(), useTask<string[]>()];
  useEffect(() => issuers.run(() => client.call("GET", "/v1/session/issuers")), []);
  const methods = useTask<{ password: boolean }>();
  useEffect(() => methods.run(() => client.call("GET", "/v1/session/methods")), []);
  return (
    <main class="sign-in">
      <div class="card stack">
        <img src={goose} alt="" width={48} height={48} />
        <h1>Sign in to Greylag</h1>
        <Failure error={attempt.error ?? signInError.value} />
        {issuers.value?.map((issuer) => (
          <a
            class="button primary"
            href={`/v1/session/login?${new URLSearchParams({ issuer, to: "/" })}`}
            onClick={keepAddress}
          >
            Continue with {issuer.replace(/^https?:\/\//, "")}
          </a>
        ))}
        {methods.value?.password && (
          <Form onSubmit={(read) => attempt.run(() => signIn({ name: read("name"), credential: read("password") }))}>
            <Field label="Name" name="name" autocomplete="username" required />
            <Field label="Password" name="password" type="password" autocomplete="current-password" required />
            <button class="primary" disabled={attempt.isBusy}>
              Sign in with password
            </button>
          </Form>
        )}
        <Form onSubmit={(read) => attempt.run(() => signIn({ credential: read("credential") }))}>
          <Field label="Token or API key" name="credential" type="password" required autofocus />
          <button class="primary" disabled={attempt.isBusy}>
            Sign in
          </button>
        </Form>
        <p class="muted">
          On a node's machine, <code>greylag console</code> opens this page signed in.
        </p>
      </div>
    </main>
  );
}
