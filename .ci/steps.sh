# shellcheck shell=bash
# Times the CI steps, and lists the skipped ones on the last line of the run.

NOT_CHECKED=77 # exit code of a skipped step, as in Automake
unchecked=()
step_times=()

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
