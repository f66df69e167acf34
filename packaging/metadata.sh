# Usage, from the root of the repository: . packaging/metadata.sh BINARY
#
# Exports the version, the CPU architecture and the timestamp for packages and images of BINARY.
VERSION=${VERSION:-$(scripts/version.sh)}
ARCH=$(go version -m "$1" | sed -n 's/.*GOARCH=//p')
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
export VERSION=${VERSION#v} ARCH SOURCE_DATE_EPOCH
