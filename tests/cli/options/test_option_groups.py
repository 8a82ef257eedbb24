"""Test that every command receives each of its options as a typed parameter or struct field."""

import inspect
from collections.abc import Iterator

import click
import pytest

from console.cli.main import cli
from console.cli.options.application_options import ApplicationArgs, ApplicationCommand, application_options
from console.cli.options.cluster_options import cluster_options, list_platform_options
from console.cli.options.option_groups import ClusterArgs


def walk_commands(command: click.Command) -> Iterator[click.Command]:
    yield command
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from walk_commands(command.get_command(context, name))


def find_untyped_options(command: click.Command) -> set[str]:
    """Return the options that are neither a callback parameter nor a field of a parameter's struct type."""
    callback = inspect.unwrap(command.callback)
    declared = set()
    for name, parameter in inspect.signature(callback).parameters.items():
        annotation = parameter.annotation
        declared.update(getattr(annotation, "__struct_fields__", [name]))
        if annotation is ClusterArgs:  # It collects these options in its `platform` mapping.
            declared.update(option.name for option in list_platform_options())
        if getattr(annotation, "__name__", "") == "Results":  # `pass_results` writes these files.
            declared.update(("junit", "html"))
    return {parameter.name for parameter in command.params if parameter.expose_value} - declared


@pytest.mark.thorough
def test_every_command_declares_its_options() -> None:
    commands = [command for command in walk_commands(cli) if command.callback]
    assert {"inject", "resume", "notarize"} <= {command.name for command in commands}  # The walk reaches subcommands.
    for command in commands:
        assert find_untyped_options(command) == set(), command.name


def test_catch_all_keywords_do_not_declare_an_option() -> None:
    command = click.command("any")(click.option("--seed")(lambda **given: None))
    assert find_untyped_options(command) == {"seed"}


def test_each_group_arrives_as_one_struct() -> None:
    @click.command(cls=ApplicationCommand)
    @cluster_options
    @application_options
    def command(cluster_args: ClusterArgs, application_args: ApplicationArgs):
        return cluster_args, application_args

    cluster, application = command.main(["--seed=7", "--kube", "--check=true", "--", "shop"], standalone_mode=False)
    assert cluster.seed == 7
    assert cluster.platform["kube"] == ""  # given without a value
    assert cluster.names_cluster is True
    assert application == ApplicationArgs(check="true", program=("shop",))

    cluster, _ = command.main(["--seed=7"], standalone_mode=False)
    assert not cluster.names_cluster  # --kube selects a cluster, but --seed does not.
