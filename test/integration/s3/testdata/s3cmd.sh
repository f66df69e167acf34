configure() {
	cat >.s3cfg <<-END
		[default]
		host_base = $HOST
		host_bucket = $HOST
		use_https = $TLS
		ca_certs_file = $CA
		access_key = $AWS_ACCESS_KEY_ID
		secret_key = $AWS_SECRET_ACCESS_KEY
	END
	s3cmd() { "$CLIENT" "$@"; }
}

store() {
	s3cmd sync "$DATA/" "s3://$BUCKET/tree/"
	s3cmd cp "s3://$BUCKET/tree/small/1" "s3://$BUCKET/copied"
	s3cmd info "s3://$BUCKET/copied"
}

verify() {
	mkdir copy
	repeat_after 'Unknown OsError (32|104)' s3cmd sync "s3://$BUCKET/" copy/
	diff -r "$DATA" copy/tree
	cmp "$DATA/small/1" copy/copied
	s3cmd del --recursive --force "s3://$BUCKET"
	left=$(s3cmd ls "s3://$BUCKET")
	[ -z "$left" ]
}
