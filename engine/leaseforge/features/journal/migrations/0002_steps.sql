-- The steps of a job: all fields of `job:<id>:steps` in Redis, as msgpack.
ALTER TABLE leaseforge.jobs ADD COLUMN steps bytea;

-- A trigger, so that writers that do not know the column also erase the steps of a deleted or replaced job.
CREATE FUNCTION leaseforge.erase_steps() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.steps = NULL;
    RETURN NEW;
END $$;

CREATE TRIGGER erase_steps BEFORE UPDATE ON leaseforge.jobs FOR EACH ROW
    WHEN (OLD.steps IS NOT NULL AND (NEW.state = 'removed' OR NEW.created_at <> OLD.created_at))
    EXECUTE FUNCTION leaseforge.erase_steps();
