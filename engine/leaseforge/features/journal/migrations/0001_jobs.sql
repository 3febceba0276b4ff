-- Jobs as Redis last stored them. `finished_at` is null while a job is unfinished.
CREATE TABLE leaseforge.jobs (
    queue         text        NOT NULL,
    id            uuid        NOT NULL,
    type          text        NOT NULL,
    state         text        NOT NULL, -- as in Redis, or `removed`: deleted, without content
    rev           bigint      NOT NULL, -- rises with each change of the job
    priority      bigint      NOT NULL,
    created_at    timestamptz NOT NULL,
    due_at        timestamptz,
    finished_at   timestamptz,
    tags          text[]      NOT NULL,
    created_by    text,
    error         text,
    record        bytea       NOT NULL, -- all fields of the job in Redis, as msgpack
    payload       bytea,
    result        bytea,
    updated_at    timestamptz NOT NULL DEFAULT now(),
    missing_since timestamptz,          -- when Redis was found to no longer have the job
    PRIMARY KEY (queue, id)
);

CREATE INDEX jobs_unfinished ON leaseforge.jobs (queue, id) WHERE finished_at IS NULL;
CREATE INDEX jobs_finished_at ON leaseforge.jobs (finished_at) WHERE finished_at IS NOT NULL;
CREATE INDEX jobs_type ON leaseforge.jobs (type, created_at DESC);
CREATE INDEX jobs_created_at ON leaseforge.jobs (created_at DESC);
CREATE INDEX jobs_tags ON leaseforge.jobs USING gin (tags) WHERE tags <> '{}';

-- How far the changes of each queue are copied. A transaction that writes jobs of a queue locks its row here.
CREATE TABLE leaseforge.cursors (
    queue      text        PRIMARY KEY,
    entry      text        NOT NULL DEFAULT '',         -- last copied entry of the queue's stream; empty: none
    coverage   text        NOT NULL DEFAULT 'complete', -- complete, gap or lost
    gaps       integer     NOT NULL DEFAULT 0,          -- how often it became gap or lost
    updated_at timestamptz NOT NULL DEFAULT now()
);

-- The journal's setting in Redis, which is lost with its data. One row.
CREATE TABLE leaseforge.setting (
    id          boolean PRIMARY KEY DEFAULT true CHECK (id),
    when_full   text    NOT NULL, -- refuse, accept or off
    max_entries bigint  NOT NULL
);
