// The editor itself. Loaded after the first paint.

import { acceptCompletion, autocompletion, closeBrackets } from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { PostgreSQL, keywordCompletionSource } from "@codemirror/lang-sql";
import { HighlightStyle, bracketMatching, syntaxHighlighting, syntaxTree } from "@codemirror/language";
import { setDiagnostics } from "@codemirror/lint";
import type { EditorState } from "@codemirror/state";
import { EditorView, drawSelection, keymap, lineNumbers, placeholder } from "@codemirror/view";
import type { GreylagError } from "@greylag/client";
import { tags } from "@lezer/highlight";
import { completeName } from "./completion";
import { locateError } from "./locate";

/** A statement, and where it starts in the editor. */
export interface Statement {
  sql: string;
  from: number;
}

export interface Editor {
  /** The selection, or else the statement at the cursor. */
  readStatement(): Statement;
  showError(statement: Statement, error: GreylagError | null): void;
  insertText(text: string): void;
  setText(text: string): void;
  focus(): void;
  destroy(): void;
}

const COLORS = HighlightStyle.define([
  { tag: [tags.keyword, tags.bool, tags.null], color: "var(--accent-text)" },
  { tag: [tags.typeName, tags.standard(tags.name)], color: "var(--violet)" },
  { tag: tags.string, color: "var(--good)" },
  { tag: tags.number, color: "var(--warn)" },
  { tag: tags.comment, color: "var(--muted)", fontStyle: "italic" },
]);

const THEME = EditorView.theme({
  "&": { height: "100%", fontSize: "13.5px" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "1.55" },
  ".cm-content": { padding: "10px 0" },
  ".cm-cursor": { borderLeftColor: "var(--text)" },
  ".cm-gutters": { background: "var(--surface)", color: "var(--muted)", border: "none", padding: "0 4px 0 8px" },
  ".cm-placeholder": { color: "var(--muted)" },
  ".cm-selectionBackground": { background: "var(--selection) !important" },
  ".cm-tooltip": {
    background: "var(--surface)",
    border: "1px solid var(--line-strong)",
    borderRadius: "6px",
    overflow: "hidden",
  },
  ".cm-tooltip.cm-tooltip-autocomplete > ul > li[aria-selected]": {
    background: "var(--accent-soft)",
    color: "var(--text)",
  },
  ".cm-tooltip.cm-tooltip-autocomplete > ul > li": { padding: "2px 8px", fontFamily: "var(--mono)" },
  ".cm-completionDetail": { color: "var(--muted)", fontStyle: "normal" },
  // The usual underline is an image in a data URL, which the page's policy refuses.
  ".cm-lintRange.cm-lintRange-error": {
    backgroundImage: "none",
    textDecoration: "underline wavy var(--bad)",
    textUnderlineOffset: "3px",
  },
});

function findStatement(state: EditorState): Statement {
  let { from, to } = state.selection.main;
  if (from === to) {
    const statements = syntaxTree(state).topNode.getChildren("Statement");
    const chosen =
      statements.length > 1 ? (statements.findLast((node) => node.from <= from) ?? statements[0]) : undefined;
    [from, to] = chosen ? [chosen.from, chosen.to] : [0, state.doc.length];
  }
  return { sql: state.sliceDoc(from, to).replace(/[\s;]+$/, ""), from };
}

/** In a shadow root, CodeMirror needs no `<style>` element, which the page's policy refuses. */
export function createEditor(host: HTMLElement, text: string, onChange: (text: string) => void): Editor {
  const root = host.shadowRoot ?? host.attachShadow({ mode: "open" });
  const view = new EditorView({
    root,
    parent: root,
    doc: text,
    selection: { anchor: text.length },
    extensions: [
      [
        PostgreSQL.language,
        THEME,
        syntaxHighlighting(COLORS),
        lineNumbers(),
        history(),
        drawSelection(),
        bracketMatching(),
        closeBrackets(),
      ],
      autocompletion({ override: [completeName, keywordCompletionSource(PostgreSQL, true)], icons: false }),
      // The workbench handles Ctrl-Enter. Tab leaves the editor unless it completes.
      keymap.of([
        { key: "Mod-Enter", run: () => true },
        { key: "Tab", run: acceptCompletion },
        ...defaultKeymap,
        ...historyKeymap,
      ]),
      placeholder("Write SQL. Ctrl-Enter runs the statement at the cursor."),
      EditorView.contentAttributes.of({ "aria-label": "SQL", tabindex: "0" }),
      EditorView.updateListener.of((update) => update.docChanged && onChange(update.state.doc.toString())),
    ],
  });
  return {
    readStatement: () => findStatement(view.state),
    showError({ sql, from }, error) {
      const isUnchanged = view.state.sliceDoc(from, from + sql.length) === sql;
      const place = error && isUnchanged ? locateError(sql, error.message) : null;
      const marks = place
        ? [
            {
              from: from + place[0],
              to: from + place[1],
              severity: "error" as const,
              message: `${error?.code} ${error?.message}`,
            },
          ]
        : [];
      view.dispatch(setDiagnostics(view.state, marks));
    },
    insertText(inserted) {
      view.dispatch(view.state.replaceSelection(inserted));
      view.focus();
    },
    setText(insert) {
      if (insert !== view.state.doc.toString())
        view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert } });
    },
    focus: () => view.focus(),
    destroy: () => view.destroy(),
  };
}
