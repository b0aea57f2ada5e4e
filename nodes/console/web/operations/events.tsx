import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { useDebounced } from "../data/hooks";
import { matchRecent, matchWords } from "../data/sql";
import { useSnapshot } from "../data/watch";
import { Card } from "../parts/card";
import { Filter, Period, readHours } from "../parts/form";
import { Badge, Empty, Loaded, Message, Time } from "../parts/notice";
import { Table } from "../parts/table";
import { bindParameter } from "../shell/route";
import { useNodeNames } from "./health";

export interface EventRow {
  at: string;
  event: string;
  subject: string;
  detail: string;
  seen_by: string;
}

const ROWS_MAX = 300;

export function EventList({ rows }: { rows: EventRow[] }): JSX.Element {
  const nameNodes = useNodeNames();
  return (
    <ol class="events">
      {rows.map(({ at, event, subject, detail }) => (
        <li>
          <p class="row">
            <Badge word={event} />
            <strong class="clip grow">{nameNodes(subject)}</strong>
            <small>
              <Time at={at} />
            </small>
          </p>
          <small>{detail !== nameNodes(subject) && <Message text={nameNodes(detail)} />}</small>
        </li>
      ))}
    </ol>
  );
}

export function Events(): JSX.Element {
  const [search, period, nameNodes] = [bindParameter("search"), bindParameter("hours", "24"), useNodeNames()];
  const [version, setVersion] = useState(0);
  const sql = `SELECT at, event, subject, detail, seen_by FROM system.event_history
    WHERE ${matchRecent("at", readHours(period))} AND ${matchWords(useDebounced(search[0]), ["event", "subject", "detail"])}
    ORDER BY at DESC LIMIT ${ROWS_MAX}`;
  return (
    <Card title="Events" sql={sql}>
      <div class="filters">
        <Filter label="Search events" bind={search} />
        <Period bind={period} />
        <button onClick={() => setVersion(version + 1)}>Refresh</button>
      </div>
      <Loaded
        from={useSnapshot<EventRow>(sql, version)}
        empty={<Empty title="No such event">Choose a longer period, or search for less.</Empty>}
      >
        {(rows) => (
          <Table
            label="Events"
            rows={rows}
            limit={ROWS_MAX}
            columns={[
              ["Time", (row) => <Time at={row.at} />],
              ["Event", (row) => <Badge word={row.event} />],
              ["Subject", (row) => nameNodes(row.subject)],
              ["Detail", (row) => <Message text={nameNodes(row.detail)} />, "text"],
              ["Seen by", (row) => nameNodes(row.seen_by)],
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
