# shellcheck shell=bash
# Times the CI steps, and lists the skipped ones on the last line of the run.

NOT_CHECKED=77 # exit code of a skipped step, as in Automake
unchecked=()
step_times=()
background_pid=

# Print the reason and exit the current step as skipped.
leave_out() {
  echo "ci: NOT CHECKED: $1"
  exit "$NOT_CHECKED"
}

# Usage: run_step DESCRIPTION COMMAND... A skip is recorded; any other failure aborts the run.
run_step() {
  local code=0 began=$SECONDS
  "${@:2}" || code=$?
  echo "ci: $1 took $((SECONDS - began))s"
  step_times+=("$((SECONDS - began))" "$1")
  case $code in
    0) ;;
    "$NOT_CHECKED") unchecked+=("$1") ;;
    *) exit "$code" ;;
  esac
}

# Usage: start_background LOG COMMAND... Runs one command at a low priority, beside the following steps.
start_background() {
  background_log=$1
  set -m # gives it a process group, so that its children can be stopped with it
  nice -n 10 "${@:2}" >"$background_log" 2>&1 </dev/null &
  background_pid=$!
  set +m
}

# Wait for the background command, print its output, and return its exit code.
finish_background() {
  local code=0
  wait "$background_pid" || code=$?
  background_pid=
  cat "$background_log"
  return "$code"
}

stop_background() { [ -z "$background_pid" ] || kill -- "-$background_pid" 2>/dev/null || true; }

# Print the summary. GitHub shows it as a warning if anything was skipped.
report_result() {
  printf 'ci: %5ss  %s\n' "${step_times[@]}" "$SECONDS" total
  if [ ${#unchecked[@]} = 0 ]; then
    echo "ci: every step passed"
    return
  fi
  local listed
  listed=$(printf '%s; ' "${unchecked[@]}")
  echo "${GITHUB_ACTIONS:+::warning::}ci: the steps that ran passed; NOT CHECKED: ${listed%; }"
}
