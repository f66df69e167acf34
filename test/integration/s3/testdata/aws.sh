configure() {
	aws() { "$CLIENT" --endpoint-url "$ENDPOINT" "$@"; }
}

store() {
	aws s3 sync --no-progress "$DATA" "s3://$BUCKET/tree"
	aws s3 mv --no-progress "s3://$BUCKET/tree/large" "s3://$BUCKET/moved"
	aws s3api copy-object --copy-source "$BUCKET/moved" --bucket "$BUCKET" --key tree/large
}

verify() {
	repeat_after 'Connection broken' aws s3 sync --only-show-errors "s3://$BUCKET/tree" copy
	diff -r "$DATA" copy
	curl -q --fail --silent --show-error --retry 5 --retry-all-errors "$(aws s3 presign "s3://$BUCKET/tree/small/1")" -o presigned
	cmp "$DATA/small/1" presigned
	aws s3 rm --quiet --recursive "s3://$BUCKET"
	left=$(aws s3 ls "s3://$BUCKET")
	[ -z "$left" ]
}
