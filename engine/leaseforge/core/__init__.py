"""The state machine of a job. `transitions` changes jobs and queues, and `queries` reads them."""
