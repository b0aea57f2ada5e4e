// The tasks of a query that were started again, and why.

import type { JSX } from "preact";
import { Card } from "../parts/card";
import { Table } from "../parts/table";
import { useNodeNames } from "./health";

interface RepeatedTask {
  stage: number;
  task: number;
  former_node: string | null;
  node: string;
  cause: string;
}

/** A newer node may name other causes, which are shown as they are. */
const CAUSES = new Map([
  ["worker_lost", "Its worker was lost while it ran"],
  ["output_lost", "Its output was lost with its worker"],
  ["input_lost", "The worker that had its input was lost"],
  ["input_changed", "A repeated task before it returned other rows"],
  ["slow_worker", "It took far longer than the others"],
  ["no_room", "Its worker had no room for its output"],
  ["rows_lost", "One of its sub-queries lost rows"],
]);

export function listRepeatedTasks(query: { repeated_tasks: string | null }): RepeatedTask[] {
  return JSON.parse(query.repeated_tasks || "[]");
}

export function RepeatedTasks({ tasks }: { tasks: RepeatedTask[] }): JSX.Element {
  const nameNodes = useNodeNames();
  return (
    <Card title="Tasks that ran again">
      <Table
        label="Tasks that ran again"
        rows={tasks}
        columns={[
          ["Stage", (row) => row.stage, "number"],
          ["Task", (row) => row.task, "number"],
          ["Former worker", (row) => row.former_node && nameNodes(row.former_node)],
          ["New worker", (row) => nameNodes(row.node)],
          ["Cause", (row) => CAUSES.get(row.cause) ?? row.cause, "wide"],
        ]}
      />
    </Card>
  );
}
