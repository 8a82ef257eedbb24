# shellcheck shell=bash
# Keeps account of the steps of CI that could not check, so that the last line of a run names them.

NOT_CHECKED=77 # the exit code of such a step, as in Automake
unchecked=()

# End a step that cannot check, with the reason as its last line.
leave_out() {
  echo "ci: NOT CHECKED: $1"
  exit "$NOT_CHECKED"
}

# Run a step that may be unable to check. The first argument says what it checks; any other failure ends the run.
run_optional() {
  local code=0
  "${@:2}" || code=$?
  case $code in
    0) ;;
    "$NOT_CHECKED") unchecked+=("$1") ;;
    *) exit "$code" ;;
  esac
}

# Print the last line of a run. GitHub shows it as a warning if anything was not checked.
report_result() {
  if [ ${#unchecked[@]} = 0 ]; then
    echo "ci: every step passed"
    return
  fi
  local listed
  listed=$(printf '%s; ' "${unchecked[@]}")
  echo "${GITHUB_ACTIONS:+::warning::}ci: the steps that ran passed; NOT CHECKED: ${listed%; }"
}
