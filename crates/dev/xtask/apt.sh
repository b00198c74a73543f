#!/bin/sh
# apt.sh PACKAGE...: installs Debian packages, as root, and leaves none of their services started or
# enabled. The tests start servers of their own. Services that were there before stay as they are.
set -eu
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 PATH="$PATH:/usr/sbin:/sbin"

# Debian's packages ask this program whether they may start a service.
policy=/usr/sbin/policy-rc.d
saved=$policy.before-lockset
refusal='exit 101 # while Lockset installs servers for its tests'

installed() {
    dpkg-query --show --showformat '${db:Status-Status} ${binary:Package}\n' |
        awk '$1 != "not-installed" && $1 != "config-files" { print $2 }'
}

disable_services_of() {
    dpkg-query --listfiles "$1" | while read -r file; do
        case $file in
        /etc/init.d/*)
            # This fails if the package has not been set up, and so has enabled nothing.
            update-rc.d "${file##*/}" disable || true ;;
        */systemd/system/*.service | */systemd/system/*.socket | */systemd/system/*.timer)
            # `systemctl disable` does the same, but a container may have no systemctl.
            find /etc/systemd/system -type l -lname "*/${file##*/}" -delete ;;
        /usr/lib/postgresql/*/bin/postgres)
            # An earlier installation's service would start this version's new cluster, too.
            version=${file#/usr/lib/postgresql/}
            start=/etc/postgresql/${version%%/*}/main/start.conf
            [ ! -e "$start" ] || sed -i 's/^auto/manual/' "$start" ;;
        esac
    done
}

# Also runs after a failure or an interrupt, which may leave some of the packages installed.
finish() {
    for package in $(installed | grep -vxF "$before"); do
        disable_services_of "$package" || echo "cannot disable the services of $package" >&2
    done
    rm -f $policy
    if [ -e $saved ] || [ -L $saved ]; then mv $saved $policy; fi
    if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
}

apt-get update
before=$(installed)
# A run that was killed has left its own program there.
if [ -e $policy ] && ! grep -qxF "$refusal" $policy; then mv $policy $saved; fi
trap finish EXIT
trap 'exit 1' HUP INT TERM
printf '#!/bin/sh\n%s\n' "$refusal" >$policy
chmod 755 $policy
# Without `--no-remove`, MariaDB would replace an installed MySQL.
apt-get install --yes --no-remove --no-install-recommends "$@"
