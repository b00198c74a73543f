#!/bin/bash
# A small Debian in a folder, with a Rust compiler for Windows and macOS, and with Wine. It is the
# machine on which `cargo xtask platforms` works. Run it as root, in the workspace's root:
#
#   platforms.sh FOLDER setup         creates the Debian if needed, and gives it the crates
#   platforms.sh FOLDER types TARGET  adds the types of the standard library for a target
#   platforms.sh FOLDER COMMAND...    runs a command there, without a network
#
# The machine's own packages stay as they are. To undo everything, remove the folder.
set -euo pipefail

# A stable release, so that the compiler and Wine do not change from one day to the next. Debian 12
# will not do: its Wine lacks a function that every Rust program calls. `rustc-web` is the recent
# compiler that Debian keeps for browsers.
release=trixie
packages=(rustc-web cargo-web rust-web-src gcc-mingw-w64-x86-64-win32 wine wine64
    protobuf-compiler libprotobuf-dev)
windows=x86_64-pc-windows-gnu
macos=aarch64-apple-darwin

folder=$(realpath -m "$1")
root=$folder/root
shift

# Runs a command in the Debian, which can read the workspace. Nothing stays mounted or running
# afterwards. There is no network, unless `net` is empty.
inside() {
    ${exec-} unshare ${net---net} --mount --pid --fork --kill-child bash -ec '
        root=$1
        shift
        mount --make-rprivate /
        mount -t proc proc "$root/proc"
        mount -t tmpfs tmpfs "$root/tmp"
        mount --rbind /dev "$root/dev"
        mount --bind . "$root/w/src"
        mount -o remount,bind,ro "$root/w/src"
        ip link set lo up 2>/dev/null || :
        exec chroot "$root" env -i -C /w/src HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin \
            LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive CARGO_HOME=/w/cargo \
            WINEDEBUG=-all WINEDLLOVERRIDES="mscoree=;mshtml=" "$@"' _ "$root" "$@"
}

install() {
    rm -rf --one-file-system "$root" "$folder/debootstrap"
    mkdir -p "$folder/debootstrap"
    # The mirror, and how apt reaches and trusts it, are those of this machine.
    apt-get -qq update
    local mirror
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' | sed -n 1p)
    (cd "$folder/debootstrap" && apt-get -qq download debootstrap && dpkg-deb -x ./*.deb .)
    DEBOOTSTRAP_DIR=$folder/debootstrap/usr/share/debootstrap \
        unshare --mount "$folder/debootstrap/usr/sbin/debootstrap" --variant=minbase \
        --keyring=/usr/share/keyrings/debian-archive-keyring.gpg $release "$root" "$mirror"
    mkdir -p "$root"/w/{src,cargo}
    apt-config dump | grep -iE '^Acquire::(Check-|https?::Proxy)' >"$root/etc/apt/apt.conf.d/host" || :
    echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/quick"
    net='' inside apt-get -qq -o Acquire::Retries=5 update
    net='' inside apt-get -qqy -o Acquire::Retries=5 install --no-install-recommends "${packages[@]}"
    inside apt-get clean
}

# Debian has the standard library only for Linux, so it is compiled here, once. Only this step needs
# unstable features of Cargo. Except for Windows, its types are enough.
standard_library() {
    inside env RUSTC_BOOTSTRAP=1 bash -ec '
        verb=$1 target=$2
        rustlib=$(rustc --print sysroot)/lib/rustlib
        library=$rustlib/src/rust/library lib=$rustlib/$target/lib
        cargo new -q --lib --vcs none /tmp/empty
        cd /tmp/empty
        cargo $verb -q -Zbuild-std=std,panic_abort,panic_unwind,test --target $target \
            --config "source.vendored.directory=\"$library/vendor\"" \
            --config build.target-dir=\"/tmp/target\" --config profile.dev.debug-assertions=false
        mkdir -p $lib
        find /tmp/target/$target \( -name "*.rlib" -o -name "*.rmeta" \) ! -name "libempty*" \
            -exec cp -t $lib {} +
        # What every program for Windows begins and ends with.
        [ $verb = check ] || for part in rsbegin rsend; do
            rustc --edition 2024 --crate-type lib --emit obj -C panic=abort --target $target \
                --out-dir $lib $library/rtstartup/$part.rs
        done' _ "$@"
}

configure() {
    # These settings build fastest. Warnings of a newer compiler are no errors.
    cat >"$root/w/cargo/config.toml" <<END
[source.crates-io]
replace-with = "vendored"
[source.vendored]
directory = "/w/vendor"
[build]
target-dir = "/w/target"
incremental = false
rustflags = ["--cap-lints=warn"]
[profile.dev]
debug = false
strip = true
package."*".debug-assertions = false
package.tokio.opt-level = 0
[target.$windows]
runner = "/w/wine"
[env]
CC_${macos//-/_} = "/w/no-cc"
END
    # There is no C compiler for macOS, and checking types needs none: C code becomes empty files.
    cat >"$root/w/no-cc" <<'END'
#!/bin/sh
case " $* " in *' -c '*) ;; *) exec gcc "$@" ;; esac # Build scripts ask which compiler it is.
while [ $# -gt 0 ]; do
    [ "$1" != -o ] || : >"$2"
    shift
done
END
    # Wine's server would end and start again between two programs.
    cat >"$root/w/wine" <<'END'
#!/bin/sh
cd /tmp
[ -e wine-runs ] || { : >wine-runs && wineserver -p && wineboot; } >/dev/null 2>&1 </dev/null
exec wine "$@"
END
    chmod +x "$root/w/no-cc" "$root/w/wine"
}

# Creates Wine's drive C. Temporary files go to memory, where tests do not wait for a disk.
prepare_wine() {
    inside sh -ec 'wineboot -i
        for name in TEMP TMP; do wine reg add "HKCU\Environment" /f /v $name /d "Z:\tmp"; done
        wineserver -w'
}

create() {
    install
    configure
    standard_library build $windows &
    local first=$!
    prepare_wine
    wait $first
}

if [ "$1" = types ]; then
    [ -e "$root/w/has-$2" ] || standard_library check "$2"
    exec touch "$root/w/has-$2"
elif [ "$*" != setup ]; then
    # In place of this shell, so that killing this script kills the command.
    exec=exec inside "$@"
fi
# A change of this script creates the Debian anew.
if ! cmp -s "$0" "$root/w/created-by"; then
    mkdir -p "$folder"
    echo "Creating a small Debian in $folder"
    trap 'tail -n 30 "$folder/setup.log" >&3' EXIT
    exec 3>&2
    create >"$folder/setup.log" 2>&1
    trap - EXIT
    cp "$0" "$root/w/created-by"
fi
# The machine's own cargo fetches the crates, with its own configuration.
"${CARGO:-cargo}" vendor --quiet --locked --respect-source-config --versioned-dirs \
    "$root/w/vendor" >/dev/null
