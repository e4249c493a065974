"""Finds the entry that GRUB would boot from a mounted file system.

This is no interpreter of GRUB's language. It knows the forms that Debian, Ubuntu and Rocky write, and refuses all
others. The files are untrusted, and no refusal quotes a kernel command line, which may hold secrets.
It runs in the ramdisk, so it must work with Python 3.9, like the oldest agent.
"""

from __future__ import annotations

import os
import re
from dataclasses import dataclass
from pathlib import Path

# A grub.cfg has 10 KiB, and 2 KiB more for each kernel.
TEXT_BYTES_MAX = 256 << 10
# Rocky keeps three kernels and a rescue entry.
BLS_ENTRIES_MAX = 32
# Ubuntu's grub.cfg nests four blocks.
DEPTH_MAX = 16

# A comment, the end of a command, or a word with its quotes. The last group takes a quote that is not closed.
TOKEN = re.compile(r"""#[^\n]*|([;\n])|((?:[^ \t\n;'"\\]|'[^']*'|"(?:[^"\\]|\\.)*"|\\.)+)|([^ \t])""", re.DOTALL)
VARIABLE = re.compile(r"\$(\w+)|\$\{(\w+)\}", re.ASCII)
KERNEL_COMMANDS = {"linux", "linux16", "linuxefi"}
INITRD_COMMANDS = {"initrd", "initrd16", "initrdefi"}
MENU_COMMANDS = {"menuentry", "submenu", "blscfg"}
# These change neither the menu nor what the kernel gets. Assignments and `search` are checked where they matter.
HARMLESS_COMMAND = re.compile(
    r"\[|\w+=.*|set|unset|export|insmod|search|save_env|function|echo|true|sleep|play|serial|loadfont|hwmatch|fwsetup"
    r"|terminal_(in|out)put|background_(color|image)|clear|keystatus|savedefault|initrdfail"
)
# Only these are named in a refusal: an unknown word may be the rest of a command line.
NAMED_COMMANDS = {"devicetree", "chainloader", "configfile", "multiboot", "multiboot2", "source", "load_env", "acpi"}
# With one of these in grubenv, the next boot differs from the usual one.
SPECIAL_VARIABLES = ("next_entry", "prev_saved_entry", "boot_counter", "initrdfail", "env_block", "blsdir")
# Blocks that cannot change the entry while those variables are empty.
SKIPPED_BLOCKS = {
    'if [ "${next_entry}" ]',
    'if [ "${prev_saved_entry}" ]',
    'if [ "${env_block}" ]',
    'if [ "${initrdfail}" = 2 ]',
    'elif [ "${initrdfail}" = 1 ]',
    'if [ -n "${boot_counter}" -a "${boot_success}" = "0" ]',
    "function savedefault",
    "function initrdfail",
}
# A block that only runs if a file exists beside grub.cfg.
FILE_BLOCK = re.compile(r"(?:el)?if \[ (?:-z \S+ -a )?-f \$\{?(?:prefix|config_directory)\}?/(\w+\.cfg) \]")
BLS_KEYS = {"title", "version", "linux", "initrd", "options", "id", "machine-id", "sort-key"}
BLS_KEYS |= {"grub_users", "grub_arg", "grub_class"}


class Refusal(Exception):
    """Why the system must boot through the firmware, as one clause for the operator."""


@dataclass(frozen=True)
class FileSystem:
    root: Path
    # Its UUID and label, by which GRUB searches for it.
    names: frozenset[str]

    def find(self, name: str) -> Path | None:
        """Resolves a path from the root of the file system. The result has no links, and is inside of it."""
        path = self.root
        for part in name.split("/"):
            if not os.path.lexists(path / part):
                return None
            path = Path(os.path.realpath(path / part))
            if not path.is_relative_to(self.root) or not path.exists():
                raise Refusal("a path of the boot loader leads out of its file system, or is a broken link")
        return path

    def file(self, name: str, what: str, bytes_max: int) -> Path:
        path = self.find(name)
        if path is None or not path.is_file():
            raise Refusal(f"{what} is missing, or is no regular file")
        if path.stat().st_size > bytes_max:
            raise Refusal(f"{what} is larger than {bytes_max >> 10} KiB")
        return path

    def text(self, name: str, what: str) -> str:
        return self.file(name, what, TEXT_BYTES_MAX).read_bytes().decode(errors="replace")

    def children(self, name: str) -> list[str]:
        folder = self.find(name)
        return sorted(path.name for path in folder.iterdir()) if folder and folder.is_dir() else []


@dataclass(frozen=True)
class Entry:
    kernel: str
    initrds: tuple[str, ...]
    command_line: str


@dataclass(frozen=True)
class Command:
    # With their quotes.
    words: tuple[str, ...]
    # The first lines of the blocks around it, from the outside in. An `else` is followed by the line of its `if`.
    blocks: tuple[str, ...]

    @property
    def name(self) -> str:
        return self.words[0]

    @property
    def is_in_menu(self) -> bool:
        return any(block.startswith(("menuentry ", "submenu ")) for block in self.blocks)

    def assigned(self, variable: str) -> str | None:
        """The value that it gives to the variable, if any."""
        if self.name == "unset" and variable in self.words:
            return ""
        word = self.words[-1] if self.name == "set" else self.name
        name, equals, value = unquote(word).partition("=")
        return unquote(value) if equals and name == variable else None


def unquote(word: str) -> str:
    is_quoted = re.fullmatch(r"\"[^\"]*\"|'[^'$]*'", word)
    return word[1:-1] if is_quoted else word


def split_commands(text: str) -> list[Command]:
    """Splits a grub.cfg into its commands, and notes the blocks around each. It evaluates nothing."""
    malformed = Refusal("grub.cfg has a syntax that is not supported")
    commands: list[Command] = []
    blocks: list[str] = []
    words: list[str] = []
    for end, word, stray in TOKEN.findall(text + "\n"):
        if stray or len(blocks) > DEPTH_MAX:
            raise malformed
        if word and (words or word != "then"):
            words.append(word)
        if not words or not (end or word in ("{", "}") or words == ["else"]):
            continue
        first = words[0]
        if first in ("elif", "else", "fi", "}"):
            is_in_branch = bool(blocks) and blocks[-1].startswith(("if ", "elif ", "else "))
            if not blocks or is_in_branch == (first == "}") or (first != "elif" and len(words) > 1):
                raise malformed
            closed = blocks.pop()
            if first == "else":
                blocks.append(f"else {closed}")
        if first in ("if", "elif") and len(words) > 1:
            commands.append(Command(tuple(words[1:]), tuple(blocks)))
            blocks.append(" ".join(words))
        elif first in ("function", "menuentry", "submenu") and len(words) > 2 and word == "{":
            commands.append(Command(tuple(words[:-1]), tuple(blocks)))
            blocks.append(" ".join(words[:-1]))
        elif first not in ("else", "fi", "}"):
            if first in ("function", "menuentry", "submenu") or word in ("{", "}"):
                raise malformed
            commands.append(Command(tuple(words), tuple(blocks)))
        words = []
    if blocks or words:
        raise malformed
    return commands


def find_configs(system: FileSystem) -> list[str]:
    """Returns each grub.cfg of the file system once, except those that only lead to another one."""
    for name in ("EFI/Microsoft", "EFI/systemd", "EFI/Linux"):
        if system.children(name):
            raise Refusal(f"the disk has another boot loader or a unified kernel image in {name}")
    folders = ["boot/grub", "boot/grub2", "grub", "grub2"] + [f"EFI/{name}" for name in system.children("EFI")]
    configs: dict[Path, str] = {}
    for folder in folders:
        name = f"{folder}/grub.cfg"
        path = system.find(name)
        if path is not None:
            names = {command.name for command in split_commands(system.text(name, "grub.cfg"))}
            if names & (MENU_COMMANDS | KERNEL_COMMANDS | {"chainloader"}):
                configs.setdefault(path, name)
    return list(configs.values())


def default_entry(system: FileSystem, config: str) -> Entry:
    """Returns the entry that GRUB would boot with this grub.cfg."""
    folder = config.rpartition("/")[0]
    commands = split_commands(system.text(config, "grub.cfg"))
    skipped = SKIPPED_BLOCKS.copy()
    for block in {block for command in commands for block in command.blocks}:
        test = FILE_BLOCK.fullmatch(block)
        if test and not system.find(f"{folder}/{test[1]}"):
            skipped.add(block)
    commands = [command for command in commands if skipped.isdisjoint(command.blocks)]
    outside = [command for command in commands if not command.is_in_menu]

    environment = read_environment(system, folder, outside)
    default = setting(outside, "default", 'else if [ "${next_entry}" ]')
    if default is None:
        default = environment.get("default", "")
    if default in ("${saved_entry}", "$saved_entry"):
        default = environment.get("saved_entry", "")

    menu = [command for command in outside if command.name in MENU_COMMANDS]
    if not menu or menu[0].blocks or menu[0].name == "submenu":
        raise Refusal("the menu of grub.cfg does not begin with a plain entry")
    first = menu[0]
    start = commands.index(first)
    body: list[Command] = []
    if first.name == "blscfg":
        if len(first.words) > 1:
            raise Refusal("grub.cfg calls blscfg with arguments")
        entry = bls_entry(system, default, bls_variables(outside, environment))
    else:
        if default not in ("", "0", *title_and_id(first)):
            raise Refusal("the default boot entry may not be the first one")
        for command in commands[start + 1 :]:
            if not command.blocks:
                break
            body.append(Command(command.words, command.blocks[1:]))
        entry = menu_entry(body)

    others = [command for command in outside if command.name not in MENU_COMMANDS]
    others += [command for command in body if command.name not in KERNEL_COMMANDS | INITRD_COMMANDS]
    check_harmless(others)
    check_root(system, others)
    return entry


def read_environment(system: FileSystem, folder: str, commands: list[Command]) -> dict[str, str]:
    environment: dict[str, str] = {}
    if any(command.name == "load_env" for command in commands) and system.find(f"{folder}/grubenv"):
        text = system.text(f"{folder}/grubenv", "grubenv")
        if text and (not text.startswith("# GRUB Environment Block\n") or "\\" in text):
            raise Refusal("grubenv is damaged, or has escaped characters")
        environment = dict(re.findall(r"^(\w+)=(.*)", text, re.MULTILINE))
    for name in (*SPECIAL_VARIABLES, "root", "prefix", "devicetree"):
        if environment.get(name):
            raise Refusal(f"grubenv sets the GRUB variable ${name}")
    for name in (*SPECIAL_VARIABLES, "saved_entry", "prefix", "devicetree"):
        if any(command.assigned(name) is not None for command in commands):
            raise Refusal(f"grub.cfg sets the GRUB variable ${name}")
    return environment


def setting(commands: list[Command], variable: str, block: str) -> str | None:
    """The value of a variable that grub.cfg sets at most once, either outside of all blocks or in this one."""
    found = [command for command in commands if command.assigned(variable) is not None]
    if len(found) > 1 or any(command.blocks not in ((), (block,)) for command in found):
        raise Refusal(f"grub.cfg computes the GRUB variable ${variable}")
    return found[0].assigned(variable) if found else None


def title_and_id(entry: Command) -> list[str]:
    words = [unquote(word) for word in entry.words]
    ids = [words[at] for at in range(2, len(words)) if words[at - 1] in ("--id", "$menuentry_id_option")]
    # GRUB takes a number as a position in the menu, and `>` as the way into a submenu.
    return [name for name in (words[1], *ids) if not name[:1].isdigit() and ">" not in name]


def menu_entry(body: list[Command]) -> Entry:
    loads = [command for command in body if command.name in KERNEL_COMMANDS | INITRD_COMMANDS]
    if any(command.blocks for command in loads):
        raise Refusal("the boot entry chooses its kernel or initrd by a condition")
    is_kernel = [command.name in KERNEL_COMMANDS for command in loads]
    if is_kernel not in ([True], [True, False]) or len(loads[0].words) < 2:
        raise Refusal("the boot entry does not load exactly one Linux kernel")
    _, kernel, *options = loads[0].words
    initrds = list(loads[1].words[1:]) if len(loads) > 1 else []
    return plain_entry(kernel, initrds, options)


def bls_variables(commands: list[Command], environment: dict[str, str]) -> dict[str, str]:
    """The variables of a BLS entry whose values are certain."""
    variables = {}
    for name in ("tuned_initrd", "tuned_params"):
        if not environment.get(name) and not any(command.assigned(name) for command in commands):
            variables[name] = ""
    fallback = 'if [ -z "${kernelopts}" ]'
    options = setting(commands, "kernelopts", fallback)
    if options is None or any(command.blocks == (fallback,) and command.assigned("kernelopts") for command in commands):
        options = environment.get("kernelopts") or options
    if options:
        variables["kernelopts"] = options
    return variables


def bls_entry(system: FileSystem, default: str, variables: dict[str, str]) -> Entry:
    folder = "loader/entries" if system.children("loader/entries") else "boot/loader/entries"
    names = [name.removesuffix(".conf") for name in system.children(folder) if name.endswith(".conf")]
    if not 0 < len(names) <= BLS_ENTRIES_MAX:
        raise Refusal(f"the disk has {len(names)} BLS entries")
    text = system.text(f"{folder}/{default_bls_name(names, default)}.conf", "the boot entry")
    fields: dict[str, list[str]] = {key: [] for key in BLS_KEYS}
    keys = []
    for line in text.split("\n"):
        words = re.findall(r"[^ \t]+", line)
        if not words or words[0].startswith("#"):
            continue
        key = words[0]
        if key not in BLS_KEYS:
            named = f"the key {key}" if key in ("devicetree", "efi", "uki") else "an unknown key"
            raise Refusal(f"the boot entry has {named}")
        keys.append(key)
        for word in words[1:]:
            variable = VARIABLE.fullmatch(word)
            value = variables.get(variable[1] or variable[2], word) if variable else word
            fields[key] += re.findall(r"[^ \t]+", value)
    if len(fields["linux"]) != 1:
        raise Refusal("the boot entry does not load exactly one Linux kernel")
    # Versions of GRUB differ in whether they join such lines.
    if keys.count("options") > 1:
        raise Refusal("the boot entry has several lines of options")
    return plain_entry(fields["linux"][0], fields["initrd"], fields["options"])


def default_bls_name(names: list[str], default: str) -> str:
    if default in names:
        return default
    # GRUB boots the first entry if the saved one is gone, as in an image whose machine ID was changed.
    if default not in ("", "0") and not re.match(r"[0-9a-f]{32}-", default):
        raise Refusal("the default boot entry may not be the first one")
    # A rescue entry has the version 0, so it follows the kernels with the same machine ID.
    rescues = {f"{name.partition('-')[0]}-0-rescue" for name in names if not name.endswith("-0-rescue")}
    candidates = [name for name in names if name not in rescues]
    if len(candidates) > 1:
        raise Refusal("the disk has several BLS entries, and grubenv names none of them")
    return candidates[0]


def plain_entry(kernel: str, initrds: list[str], options: list[str]) -> Entry:
    for word in (kernel, *initrds, *options):
        variable = VARIABLE.fullmatch(word)
        if variable:
            raise Refusal(f"the boot entry uses the GRUB variable ${variable[1] or variable[2]}")
        # A `$` inside of a word may belong to a password, so what follows it is not named.
        if re.search(r"""[^!-~]|[$'"\\;|&<>{}]|^#""", word):
            raise Refusal("the boot entry has a variable, a quote or another character that GRUB would interpret")
    if not all(path.startswith("/") for path in (kernel, *initrds)):
        raise Refusal("the boot entry names a file without an absolute path, or on another device")
    # GRUB passes the kernel's path too, and dracut's check for FIPS reads it.
    return Entry(kernel, tuple(initrds), " ".join([f"BOOT_IMAGE={kernel}", *options]))


def check_harmless(commands: list[Command]) -> None:
    # The commands of these functions are in the list too.
    functions = {command.words[1] for command in commands if command.name == "function" and len(command.words) > 1}
    for command in commands:
        reads_grubenv = command.words in (("load_env",), ("load_env", "-f", "${config_directory}/grubenv"))
        if not (reads_grubenv or command.name in functions or HARMLESS_COMMAND.fullmatch(command.name)):
            named = f"the command {command.name}" if command.name in NAMED_COMMANDS else "an unknown command"
            raise Refusal(f"grub.cfg uses {named}")


def check_root(system: FileSystem, commands: list[Command]) -> None:
    """Refuses unless the entry's paths are on the file system of grub.cfg, which is GRUB's root at the start."""
    hint = "if [ x$feature_platform_search_hint = xy ]"
    is_here = True
    for command in commands:
        if command.assigned("root") is not None:
            is_here = False
        elif command.name == "search" and not {"--set=root", "--set", "-s"}.isdisjoint(command.words):
            names_this = not system.names.isdisjoint(unquote(word) for word in command.words)
            # grub-mkconfig writes the same search into both branches.
            always_runs = command.blocks in ((), (f"else {hint}",))
            is_here = names_this and (is_here or always_runs)
    if not is_here:
        raise Refusal("the kernel may be on another file system than grub.cfg")
