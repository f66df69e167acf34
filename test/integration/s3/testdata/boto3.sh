configure() {
	boto3() {
		"$CLIENT" -c "
import io, os, pathlib, boto3
s3 = boto3.client('s3', endpoint_url=os.environ['ENDPOINT'])
bucket, data = os.environ['BUCKET'], pathlib.Path(os.environ['DATA'])
$(cat)"
	}
}

store() {
	boto3 <<-'END'
		files = [f for f in sorted(data.rglob('*')) if f.is_file()]
		for f in files: s3.upload_file(str(f), bucket, 'tree/' + str(f.relative_to(data)))
		s3.put_object(Bucket=bucket, Key='empty', Body=io.BytesIO())
		s3.put_object(Bucket=bucket, Key='a//b', Body=b'0123456789', ContentType='text/plain', Metadata={'color': 'blue'}, Tagging='team=a')
	END
}

download() {
	boto3 <<-'END'
		pages = s3.get_paginator('list_objects_v2').paginate(Bucket=bucket, Prefix='tree/', PaginationConfig={'PageSize': 7})
		keys = [o['Key'] for page in pages for o in page['Contents']]
		for key in keys: os.makedirs(os.path.dirname(key), exist_ok=True); s3.download_file(bucket, key, key)
	END
}

verify() {
	repeat_after ResponseStreamingError download # boto3 1.26 needs this. Version 1.43 retries.
	diff -r "$DATA" tree
	boto3 <<-'END'
		keys = [o['Key'] for o in s3.list_objects(Bucket=bucket, Prefix='tree/')['Contents']]
		assert s3.get_object(Bucket=bucket, Key='empty')['Body'].read() == b''
		o = s3.get_object(Bucket=bucket, Key='a//b', Range='bytes=2-4')
		assert (o['Body'].read(), o['ContentType'], o['Metadata'], o['TagCount']) == (b'234', 'text/plain', {'color': 'blue'}, 1), o
		assert 'ContentEncoding' not in o, o
		deleted = s3.delete_objects(Bucket=bucket, Delete={'Objects': [{'Key': k} for k in keys + ['empty', 'a//b']]})
		assert 'Errors' not in deleted, deleted
		assert s3.list_objects_v2(Bucket=bucket)['KeyCount'] == 0
	END
}
