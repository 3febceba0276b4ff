-- Like `coverage`, for the dead jobs. The first comparison with Redis fills `dead_jobs`.
-- This comes first: a running writer locks `cursors` before `jobs`, and the other order would deadlock.
ALTER TABLE leaseforge.cursors ADD COLUMN dead_coverage text NOT NULL DEFAULT 'gap';

-- The dead jobs that Redis has. Only these are restored, and they outlast the journal's retention.
-- Triggers maintain this table and `dead_coverage`, so that a writer need not know them.
CREATE TABLE leaseforge.dead_jobs (
    queue   text        NOT NULL,
    id      uuid        NOT NULL,
    died_at timestamptz NOT NULL,
    PRIMARY KEY (queue, id)
);

CREATE INDEX dead_jobs_died_at ON leaseforge.dead_jobs (queue, died_at);

CREATE FUNCTION leaseforge.track_dead_job() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF NEW.state = 'dead' THEN
        INSERT INTO leaseforge.dead_jobs VALUES (NEW.queue, NEW.id, NEW.finished_at)
            ON CONFLICT (queue, id) DO UPDATE SET died_at = excluded.died_at;
    ELSE
        DELETE FROM leaseforge.dead_jobs WHERE queue = OLD.queue AND id = OLD.id;
    END IF;
    RETURN NULL;
END $$;

CREATE TRIGGER track_inserted AFTER INSERT ON leaseforge.jobs FOR EACH ROW
    WHEN (NEW.state = 'dead') EXECUTE FUNCTION leaseforge.track_dead_job();
CREATE TRIGGER track_updated AFTER UPDATE ON leaseforge.jobs FOR EACH ROW
    WHEN ('dead' IN (OLD.state, NEW.state)) EXECUTE FUNCTION leaseforge.track_dead_job();
CREATE TRIGGER track_deleted AFTER DELETE ON leaseforge.jobs FOR EACH ROW
    WHEN (OLD.state = 'dead') EXECUTE FUNCTION leaseforge.track_dead_job();

-- An erased dead job must be newer than its copy in a backup of Redis, or a restore would bring it back.
CREATE FUNCTION leaseforge.raise_rev() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.rev = OLD.rev + 1;
    RETURN NEW;
END $$;

CREATE TRIGGER raise_rev BEFORE UPDATE ON leaseforge.jobs FOR EACH ROW
    WHEN (OLD.state = 'dead' AND NEW.state = 'removed' AND NEW.rev = OLD.rev) EXECUTE FUNCTION leaseforge.raise_rev();

CREATE FUNCTION leaseforge.note_gap() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.dead_coverage = CASE WHEN 'lost' IN (NEW.coverage, OLD.dead_coverage) THEN 'lost' ELSE 'gap' END;
    RETURN NEW;
END $$;

CREATE TRIGGER note_gap BEFORE UPDATE ON leaseforge.cursors FOR EACH ROW
    WHEN (NEW.gaps <> OLD.gaps) EXECUTE FUNCTION leaseforge.note_gap();
