import type { ComponentChildren, JSX } from "preact";
import { linkToSql } from "../shell/route";

interface CardProps {
  title: string;
  /** The statement behind what the card shows. */
  sql?: string | null;
  tools?: ComponentChildren;
  children: ComponentChildren;
}

export function Card({ title, sql, tools, children }: CardProps): JSX.Element {
  return (
    <section class="card">
      <header>
        <h2>{title}</h2>
        {tools}
        {sql && (
          <a class="as-sql" href={linkToSql(sql.replaceAll(/\n +/g, "\n"))} aria-label={`SQL of ${title}`}>
            SQL
          </a>
        )}
      </header>
      {children}
    </section>
  );
}

export function Code({ text }: { text: string }): JSX.Element {
  return (
    <pre class="code" tabIndex={0}>
      {text}
    </pre>
  );
}
