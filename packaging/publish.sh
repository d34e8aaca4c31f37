#!/bin/bash
# Publishes the results of build.sh as a release of a GitHub repository, with that version's part of CHANGELOG.md. It needs gh.
#
#   publish.sh TAG [DIRECTORY]   TAG is vVERSION; DIRECTORY is target/packages by default
#   publish.sh --check TAG       only checks the tag and the changelog
#
#   GH_REPO, GH_TOKEN   the repository as OWNER/NAME, and a token that may write to it
#   REGISTRY            If set, the image also goes to REGISTRY/OWNER/NAME, and the chart to REGISTRY/OWNER/NAME/charts. That needs
#                       skopeo and helm. They log in with GH_TOKEN, so it must be GitHub's own registry.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
fail() {
    echo "publish: $*" >&2
    exit 1
}

only_checks=false
if [ "${1:-}" = --check ]; then
    only_checks=true
    shift
fi
tag=${1:?usage: publish.sh [--check] TAG [DIRECTORY]}
version=$("$root/packaging/version.sh")
[ "$tag" = "v$version" ] || fail "the tag is $tag, but Cargo.toml has the version $version"
notes=$(awk -v version="$version" '/^## / { is_wanted = $2 == version; next } is_wanted' "$root/CHANGELOG.md")
[ -n "$notes" ] || fail "CHANGELOG.md has no section for $version"
if $only_checks; then exit; fi

: "${GH_REPO:?}" "${GH_TOKEN:?}"
cd "${2:-$root/target/packages}"
sha256sum --check --quiet SHA256SUMS
for architecture in amd64 arm64; do
    [ -f "quorate_${version}_$architecture.deb" ] || fail "there is no package of $version for $architecture"
done

# The release comes last, so that a run that has failed can be repeated.
if [ -n "${REGISTRY:-}" ]; then
    # A registry takes only names in lower case.
    name=$REGISTRY/${GH_REPO,,}
    image_tag=$("$root/packaging/image/tag.sh" bin/etcd)
    skopeo login --username "${GH_REPO%/*}" --password-stdin "$REGISTRY" <<<"$GH_TOKEN"
    skopeo copy --all "oci-archive:quorate-$version-image.tar" "docker://$name:$image_tag"
    helm registry login --username "${GH_REPO%/*}" --password-stdin "$REGISTRY" <<<"$GH_TOKEN"
    for chart in quorate etcd; do helm push "$chart-$version.tgz" "oci://$name/charts"; done
fi
gh release create "$tag" --verify-tag --title "Quorate $version" --notes "$notes" SHA256SUMS quorate[-_]* etcd-v*.tar.gz "etcd-$version.tgz"
