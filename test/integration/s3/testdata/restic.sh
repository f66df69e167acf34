configure() {
	export RESTIC_REPOSITORY=s3:$ENDPOINT/$BUCKET RESTIC_PASSWORD=password
	restic() { "$CLIENT" --cacert "$CA" "$@"; }
}

store() {
	restic init
	restic backup "$DATA"
}

verify() {
	restic check --read-data
	restic restore latest --target copy
	diff -r "$DATA" "copy$DATA"
	restic forget latest --prune
}
