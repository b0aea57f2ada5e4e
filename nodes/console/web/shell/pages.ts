import type { ComponentType } from "preact";
import { AuditLog } from "../audit/log";
import { AuditProof } from "../audit/proof";
import { AddSource } from "../catalog/add-source";
import { Glossary } from "../catalog/glossary";
import { Lineage } from "../catalog/lineage";
import { Pipelines } from "../catalog/pipelines";
import { Search } from "../catalog/search";
import { Sources } from "../catalog/sources";
import { TablePage } from "../catalog/table";
import { Dashboards } from "../dashboards/dashboards";
import { Access } from "../governance/access";
import { Keys } from "../governance/keys";
import { Policies } from "../governance/policies";
import { PolicyPage } from "../governance/policy";
import { Usage } from "../governance/usage";
import { Explorer } from "../graphql/explorer";
import { Events } from "../operations/events";
import { Nodes } from "../operations/nodes";
import { Overview } from "../operations/overview";
import { Pools } from "../operations/pools";
import { Queries } from "../operations/queries";
import { QueryPage } from "../operations/query";
import { Workbench } from "../workbench/workbench";

export interface Page {
  path: string;
  title: string;
  View: ComponentType;
  /** The path of the tab under which a page without its own is shown. */
  under?: string;
}

export interface Section {
  path: string;
  title: string;
  pages: Page[];
}

export const SECTIONS: Section[] = [
  { path: "workbench", title: "Workbench", pages: [{ path: "", title: "Workbench", View: Workbench }] },
  { path: "graphql", title: "GraphQL", pages: [{ path: "", title: "GraphQL", View: Explorer }] },
  {
    path: "operations",
    title: "Operations",
    pages: [
      { path: "", title: "Overview", View: Overview },
      { path: "queries", title: "Queries", View: Queries },
      { path: "query", title: "Query", View: QueryPage, under: "queries" },
      { path: "nodes", title: "Nodes", View: Nodes },
      { path: "pools", title: "Pools", View: Pools },
      { path: "events", title: "Events", View: Events },
    ],
  },
  {
    path: "catalog",
    title: "Catalog",
    pages: [
      { path: "", title: "Tables", View: Search },
      { path: "table", title: "Table", View: TablePage, under: "" },
      { path: "sources", title: "Sources", View: Sources },
      { path: "source", title: "Add a source", View: AddSource, under: "sources" },
      { path: "pipelines", title: "Pipelines", View: Pipelines },
      { path: "lineage", title: "Lineage", View: Lineage },
      { path: "glossary", title: "Glossary", View: Glossary },
    ],
  },
  {
    path: "governance",
    title: "Governance",
    pages: [
      { path: "", title: "Who sees what", View: Access },
      { path: "policies", title: "Policies", View: Policies },
      { path: "policy", title: "Policy", View: PolicyPage, under: "policies" },
      { path: "keys", title: "Keys", View: Keys },
      { path: "usage", title: "Quotas and usage", View: Usage },
    ],
  },
  {
    path: "audit",
    title: "Audit",
    pages: [
      { path: "", title: "Audit log", View: AuditLog },
      { path: "proof", title: "Proof", View: AuditProof },
    ],
  },
  { path: "dashboards", title: "Dashboards", pages: [{ path: "", title: "Dashboards", View: Dashboards }] },
];
