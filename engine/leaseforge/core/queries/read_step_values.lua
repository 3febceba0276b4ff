-- read_step_values: reads fields of the steps of one job, up to the one that reaches 1 MiB
--
-- keys guard
-- ARGV[1] id           text the job
-- ARGV[2] with_results int  0: a completed child has only its state
-- ARGV[3...] field text
-- returns the value or nil of the first fields, at least of one
-- flags no-writes
-- uses queue
local function read_step_values(K, A)
  local values, bytes = {}, 0
  for i = 1, #A.field do
    local value = read_step_value(A.id, A.field[i])
    bytes = bytes + #(value or '')
    local is_cut = A.with_results == '0' and kind_of(A.field[i]) == 'child' and is_completed(value)
    values[i] = is_cut and 'completed' or value
    if bytes >= MAX_READ_BYTES then
      break
    end
  end
  return values
end
