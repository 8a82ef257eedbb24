"""What users do: run commands, and keep a dashboard open."""

import asyncio
import contextvars
import json
from collections.abc import Callable, Coroutine

from console.cli.options.cluster_options import build_options
from console.faults.actor import Actor
from console.model.fault import InjectionRequest, Refusal
from console.model.platform import OpenError
from console.model.view import View
from console.session.factory import open_session
from console.session.live import Session
from console.util.structs import replace

from .frames import read_frame
from .history import STARTUP_S, Command, History, Listing, Request, RevertRequest, Statement
from .host import PROCESS, Host, Process, User
from .lab import REQUEST
from .plan import Step

FRAME_S = 1.0
CONFIDENT_FROM = 0.6  # Below this, a headline starts with "Most likely".
ASKED_KIND = contextvars.ContextVar("asked kind", default="")
IS_PROBE = contextvars.ContextVar("is probe", default=False)


class Users:
    """Each public coroutine runs the step of the same name."""

    def __init__(self, host: Host, history: History) -> None:
        self._host = host
        self._history = history
        self._now = host.loop.time
        self._dashboards: dict[str, tuple[Process, asyncio.Queue[Step]]] = {}
        self._sessions: dict[Process, Session] = {}  # of the dashboards that have started

    def record_requests(self) -> None:
        """Record every request that reaches the guard, and let the platform see which one it is applying."""
        inject = Actor.inject

        async def inject_and_record(actor: Actor, asked: InjectionRequest, *args, **kwargs):
            process = PROCESS.get()
            request = Request(
                user=process.user.name,
                kind=asked.kind,
                asked=self._now(),
                duration_s=asked.duration_s or 600,
                console_started=process.started,
                allows_quorum_loss=asked.allow_quorum_loss,
                is_secret=ASKED_KIND.get() == "game-master" and not process.user.is_old,
                is_probe=IS_PROBE.get(),
                is_scripted=process.command in ("cluster", "experiment"),
                selector=asked.selector,
            )
            self._history.requests.append(request)
            REQUEST.set(request)
            result = await inject(actor, asked, *args, **kwargs)
            request.answered = self._now()
            if isinstance(result, Refusal):
                request.refusal = f"{result.code}: {result.reason}"
            else:
                request.ids = tuple(injection.id for injection in result)
            return result

        Actor.inject = inject_and_record

    async def inject(self, user: User, step: Step) -> None:
        async def inject_from_shell(process: Process) -> None:
            ASKED_KIND.set(step.words[0])
            await self._run(process, "inject", *step.words, f"--for={step.seconds}s", f"--seed={process.pid}")

        if self._has_dashboard(user):
            _, steps = self._dashboards[user.name]
            steps.put_nowait(step)
        else:
            self._start(user, inject_from_shell)

    async def revert(self, user: User, step: Step) -> None:
        async def revert_and_arm(process: Process) -> None:
            await self._run_revert(process, *step.words)
            await self._host.run_command("arm", "checked")

        self._start(user, revert_and_arm)

    async def revert_last(self, user: User, _step: Step) -> None:
        requests = [each for each in self._history.requests if each.user == user.name and each.ids]
        if requests:
            self._start(user, lambda process: self._run_revert(process, requests[-1].ids[0]))

    async def kill_switch(self, user: User, step: Step) -> None:
        """Press the kill switch in the user's dashboard, or else run `revert`."""
        process = self._dashboards[user.name][0] if self._has_dashboard(user) else None
        if (session := self._sessions.get(process)) is None:
            await self.revert(user, step)
            return

        async def press() -> None:
            self._history.revert_requests.append(RevertRequest(user.name, self._now()))
            await session.operations.revert_all("the kill switch")

        self._host.loop.call_soon(lambda: session.start_task("kill switch", press()), context=process.build_context())

    async def look(self, user: User, step: Step) -> None:
        async def list_faults(process: Process) -> None:
            command = await self._run(process, *step.words, "--json")
            if not command.output:
                return
            data = json.loads(command.output)
            rows = data["injections"] if isinstance(data, dict) else data
            faults = [(row["kind"], row["target"], row.get("owner", "")) for row in rows]
            is_complete = "other users' faults" not in command.output + command.errors
            self._history.listings.append(Listing(user.name, command.began, command.ended, faults, is_complete))

        self._start(user, list_faults)

    async def test(self, user: User, step: Step) -> None:
        self._start(user, lambda process: self._run(process, "cluster", "test", *step.words, "--yes", "--json"))

    async def experiment(self, user: User, step: Step) -> None:
        """Run an experiment that reverts its fault after 5s, and then waits before it finishes."""
        path = user.home.with_name(f"{user.name}.json")
        path.write_text(json.dumps(_build_experiment(*step.words, wait_s=step.seconds)))
        self._start(user, lambda process: self._run(process, "experiment", "run", str(path), "--json"))

    async def dashboard(self, user: User, step: Step) -> None:
        if not self._has_dashboard(user):
            steps = asyncio.Queue()
            process = self._start(user, lambda _: self._run_dashboard(user, steps, step))
            self._dashboards[user.name] = process, steps

    def _has_dashboard(self, user: User) -> bool:
        return user.name in self._dashboards and self._dashboards[user.name][0].is_alive

    def _start(self, user: User, work: Callable[[Process], Coroutine]) -> Process:
        return self._host.start(user, "console", work)

    async def _run(self, process: Process, *words: str) -> Command:
        began = self._now()
        code = await self._host.run_command(*words)
        output, errors = process.output.getvalue(), process.errors.getvalue()
        command = Command(process.user.name, words, began, self._now(), code, output, errors)
        self._history.commands.append(command)
        return command

    async def _run_revert(self, process: Process, *words: str) -> None:
        ids = tuple(word for word in words if not word.startswith("--"))
        request = RevertRequest(process.user.name, self._now(), ids)

        def record_request() -> None:
            if not any(each is request for each in self._history.revert_requests):
                request.startup_s, request.at = self._now() - request.at, self._now()
                self._history.revert_requests.append(request)

        self._host.loop.call_later(STARTUP_S, record_request)
        await self._run(process, "revert", *words)
        record_request()
        request.exited = self._now()

    async def _run_dashboard(self, user: User, steps: asyncio.Queue[Step], step: Step) -> None:
        try:
            session = await open_session(replace(build_options(), seed=PROCESS.get().pid))
        except OpenError:
            return
        await session.start()
        self._sessions[PROCESS.get()] = session
        session.start_task("keys", self._inject_from_dashboard(session, steps))
        session.relax_polling(step.words == ("idle",))
        opened = self._now()
        closes_at = opened + step.seconds
        statements = set()
        while self._now() < closes_at:
            await asyncio.sleep(FRAME_S)
            view = session.view()
            new_statements = [each for each in self._read_statements(user, view) if each not in statements]
            statements.update(new_statements)
            self._history.statements += new_statements
            self._history.listings.append(self._read_listing(user, view))
            self._history.frames.append(read_frame(user.name, opened, self._now(), view))
        del self._sessions[PROCESS.get()]
        await session.close("the user quit")

    async def _inject_from_dashboard(self, session: Session, steps: asyncio.Queue[Step]) -> None:
        while True:
            step = await steps.get()
            kind, target, *options = step.words
            pairs = (option.split("=") for option in options if "=" in option)
            request = InjectionRequest(
                kind,
                target,
                params={name: float(value) for name, value in pairs},
                duration_s=step.seconds,
                allow_quorum_loss="--allow-quorum-loss" in options,
                exceed_limit="--exceed-limit" in options,
            )
            ASKED_KIND.set(kind)
            await session.operations.inject(request)

    def _read_statements(self, user: User, view: View) -> list[Statement]:
        statements = []
        for incident in view.incidents:
            diagnosis = view.verdicts.get(incident.id)
            if diagnosis is not None:
                opened = self._now() - view.now + incident.opened
                is_confident = diagnosis.fault != "unknown" and diagnosis.confidence >= CONFIDENT_FROM
                servers = tuple(diagnosis.component.split(","))
                symptoms = "; ".join(finding.text for finding in incident.findings)
                fault = str(diagnosis.fault)
                statements.append(
                    Statement(user.name, round(opened, 1), fault, servers, is_confident, self._now(), symptoms)
                )
        return statements

    def _read_listing(self, user: User, view: View) -> Listing:
        faults = [(each.kind, each.component, "") for each in view.active]
        faults += [(each.kind, each.target, each.owner) for each in view.foreign_faults]
        return Listing(user.name, self._now(), self._now(), faults, not view.foreign_faults_doubt)


def _build_experiment(kind: str, target: str, *, wait_s: float) -> dict:
    def build_action(name: str, pause_s: float, **arguments: object) -> dict:
        module = "console.experiments.chaostoolkit.actions"
        provider = {"type": "python", "module": module, "func": name, "arguments": arguments}
        return {"type": "action", "name": name, "provider": provider, "pauses": {"after": pause_s}}

    extension = {
        "name": "chaos-console",
        "version": 1,
        "experiment_type": "Infrastructure",
        "environment": "test",
        "hypothesis": "When one server fails, the system should keep serving.",
        "success_criteria": ["recovery < 120s"],
        "target_component": target,
        "duration": 5,
        "baseline_s": 6,
        "recovery_s": 5,
        "blast_radius": {"max_targets": 1},
        "rollback_plan": ["revert the injection and verify it"],
        "canary": False,
    }
    method = [build_action("inject", 0, kind=kind, target=target, duration=5), build_action("revert_all", wait_s)]
    return {"title": "One server fails", "description": "A test.", "method": method, "extensions": [extension]}
