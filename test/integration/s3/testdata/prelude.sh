export AWS_CA_BUNDLE=$CA CURL_CA_BUNDLE=$CA
cd "$HOME"

# repeat_after PATTERN COMMAND... runs a download, and runs it once more if it fails with that error.
# It is for the clients that never retry after a connection has ended within a response body.
repeat_after() {
	if ! "${@:2}" 2>errors; then
		cat errors
		grep -qE "$1" errors
		"${@:2}"
	fi
}
