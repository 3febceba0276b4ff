-- The values of a job's search fields, such as `order:4711`. They come from `record`, so that an index on this
-- function also covers the rows that exist. migrate.py builds that index.
-- `record` is a msgpack map from short strings to bytes. A damaged one has no values.
CREATE FUNCTION leaseforge.search_values(record bytea) RETURNS text[] LANGUAGE plpgsql IMMUTABLE STRICT COST 1000 AS $$
DECLARE
    at integer = CASE WHEN substring(record FOR 1) = '\xde' THEN 3 ELSE 1 END; -- a map of 16 or more fields has a longer head
    is_search boolean;
    size_bytes integer;
    size integer;
BEGIN
    WHILE at < length(record) LOOP
        is_search = substring(record FROM at + 1 FOR 7) = '\xa6'::bytea || 'search';
        at = at + 1 + (get_byte(record, at) & 31);
        size_bytes = 1 << (get_byte(record, at) - 196); -- 196 to 198 start bytes with a size of 1, 2 or 4 bytes
        size = ('x' || lpad(encode(substring(record FROM at + 2 FOR size_bytes), 'hex'), 8, '0'))::bit(32)::integer;
        at = at + 1 + size_bytes;
        IF is_search THEN
            RETURN ARRAY(SELECT json_array_elements_text(convert_from(substring(record FROM at + 1 FOR size), 'UTF8')::json));
        END IF;
        at = at + greatest(size, 0);
    END LOOP;
    RETURN NULL;
EXCEPTION WHEN data_exception THEN
    RETURN NULL;
END $$;

-- The planner does not use the statistics of a partial index.
CREATE STATISTICS leaseforge.jobs_search_values ON (leaseforge.search_values(record)) FROM leaseforge.jobs;
