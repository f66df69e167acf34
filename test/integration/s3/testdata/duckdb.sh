configure() {
	# conda-forge cannot sign its build of httpfs, which therefore loads only with -unsigned.
	duckdb() {
		"$CLIENT" -unsigned -bail -csv -noheader -c "
			SET autoinstall_known_extensions = false;
			LOAD httpfs;
			SET ca_cert_file = '$CA';
			CREATE SECRET (TYPE s3, ENDPOINT '$HOST', USE_SSL $TLS, URL_STYLE 'path', KEY_ID '$AWS_ACCESS_KEY_ID', SECRET '$AWS_SECRET_ACCESS_KEY');
			$1"
	}
	rows='SELECT i, i % 3 AS part, hash(i) AS a, hash(i, 1) AS b FROM range(1500000) AS t(i)'
}

store() {
	duckdb "COPY ($rows) TO 's3://$BUCKET/table' (FORMAT parquet, PARTITION_BY part)"
}

verify() {
	sums='SELECT count(*), sum(part), sum(a), sum(b) FROM'
	duckdb "$sums read_parquet('s3://$BUCKET/table/*/*.parquet', hive_partitioning = true)" >stored
	duckdb "$sums ($rows)" | diff - stored
}
