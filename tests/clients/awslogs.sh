#!/bin/sh
# The log driver awslogs against moto, an emulator of AWS; boto3 reads back what arrived.
. "$(dirname "$0")/common.sh"
endpoint=http://127.0.0.1:18066
moto_server --host 127.0.0.1 --port 18066 > log 2>&1 &
trap "kill $!" EXIT
eventually curl --silent "$endpoint/moto-api/"
quietly docker run --name logged --log-driver awslogs --log-opt awslogs-endpoint=$endpoint --log-opt awslogs-region=eu-west-1 \
    --log-opt awslogs-group=shop --log-opt awslogs-create-group=true --log-opt 'tag={{.Name}}' "$IMAGE" seq 3000
eventually python -c "
import boto3
logs = boto3.client('logs', endpoint_url='$endpoint', region_name='eu-west-1')
events = logs.get_log_events(logGroupName='shop', logStreamName='logged')['events']
assert [int(event['message']) for event in events] == list(range(1, 3001)), len(events)"
quietly docker rm logged
echo "ok awslogs"
