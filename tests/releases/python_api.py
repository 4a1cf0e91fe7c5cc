"""The public names and signatures of the Python packages, as a user installs them."""

import importlib
import inspect
import json
import pkgutil
import subprocess
import sys

PACKAGES = ("godocker", "snakemake_executor_plugin_godocker")


def of_source(source):
    """Builds the packages, and runs this file where their dependencies are."""
    from support import environments, packages

    python = environments.environment("snakemake") / "bin/python"
    env = {"PYTHONPATH": str(packages.installed(source)), "PYTHONDONTWRITEBYTECODE": "1"}
    return json.loads(subprocess.check_output([python, "-P", __file__], env=env))


def describe_packages():
    names = [*PACKAGES]
    for module in pkgutil.walk_packages(importlib.import_module("godocker").__path__, "godocker."):
        names += [module.name] if "._" not in module.name else []
    return {name: describe_module(importlib.import_module(name)) for name in names}


def describe_module(module):
    exported = getattr(module, "__all__", None)
    if module.__name__ == "godocker.rest.models":
        # Their own modules describe them.
        return dict.fromkeys(exported, True)
    own = {
        name: value
        for name, value in vars(module).items()
        if (name in exported if exported else is_defined_in(module, name, value))
    }
    return {name: describe(value) for name, value in own.items()}


def is_defined_in(module, name, value):
    return not name.startswith("_") and getattr(value, "__module__", "") == module.__name__


def describe(value):
    if inspect.isclass(value):
        return describe_class(value)
    if inspect.isfunction(value):
        return describe_function(value)
    return {"kind": "value"}


def describe_class(cls):
    is_generated = cls.__module__.startswith(("godocker.rest.models", "godocker.fields"))
    ours = [base for base in cls.__mro__ if base.__module__.startswith(PACKAGES)]
    described = {"bases": {base.__name__: True for base in cls.__mro__[1:]}}
    for base in reversed(ours):
        described |= {name: {"kind": "value"} for name in vars(base).get("__annotations__", {})}
        for name, member in vars(base).items():
            # Generated types take their fields by name. The REST API says which are required.
            is_special = name.startswith("__") and callable(member) and not is_generated
            if is_special or not name.startswith("_"):
                described[name] = describe(getattr(member, "__func__", member))
    return described


def describe_function(function):
    parameters = {}
    for position, parameter in enumerate(inspect.signature(function).parameters.values()):
        described = parameters[parameter.name] = {"kind": parameter.kind.name}
        if parameter.kind in (parameter.POSITIONAL_ONLY, parameter.POSITIONAL_OR_KEYWORD):
            described["position"] = position
        if parameter.default is not parameter.empty:
            is_plain = isinstance(parameter.default, bool | int | float | str | tuple | None)
            described["default"] = repr(parameter.default) if is_plain else "an object"
    required = [
        name
        for name, parameter in parameters.items()
        if "default" not in parameter and not parameter["kind"].startswith("VAR_")
    ]
    is_async = inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)
    return {"is_async": is_async, "parameters": parameters, "required values": len(required)}


if __name__ == "__main__":
    json.dump(describe_packages(), sys.stdout)
