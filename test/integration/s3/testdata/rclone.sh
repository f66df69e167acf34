configure() {
	cat >rclone.conf <<-END
		[ashlar]
		type = s3
		provider = Other
		endpoint = $ENDPOINT
		access_key_id = $AWS_ACCESS_KEY_ID
		secret_access_key = $AWS_SECRET_ACCESS_KEY
	END
	unset AWS_CA_BUNDLE # rclone 1.60 fails if it is set.
	rclone() { "$CLIENT" --config rclone.conf --ca-cert "$CA" "$@"; }
}

store() {
	rclone sync "$DATA" "ashlar:$BUCKET/tree"
	rclone rcat "ashlar:$BUCKET/streamed" <"$DATA/large"
}

verify() {
	rclone copy "ashlar:$BUCKET" copy
	diff -r "$DATA" copy/tree
	cmp "$DATA/large" copy/streamed
	rclone check "$DATA" "ashlar:$BUCKET/tree"
	rclone delete "ashlar:$BUCKET"
	left=$(rclone lsf "ashlar:$BUCKET")
	[ -z "$left" ]
}
