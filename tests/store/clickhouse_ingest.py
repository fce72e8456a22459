"""ClickHouse's Kafka engine as the standard's group analytics-ingest. Writes the ids in its events table to a file until SIGTERM.

Arguments: a working directory, bootstrap servers, the password. It runs in the environment of lib/analytics.py.
"""

import sys
import time
from pathlib import Path

from chdb.session import Session

directory, servers, password = Path(sys.argv[1]), *sys.argv[2:]
options = "<reconnect_backoff_max_ms>500</reconnect_backoff_max_ms>"
(directory / "config.xml").write_text(f"<clickhouse><kafka>{options}</kafka></clickhouse>")
session = Session(f"{directory}/data?config-file={directory}/config.xml")
COLUMNS = "id String, team_id String, timestamp DateTime64(3,'UTC'), data String"
session.query(f"CREATE TABLE events ({COLUMNS}) ENGINE=MergeTree ORDER BY id")
session.query(f"""
    CREATE TABLE queue ({COLUMNS}) ENGINE=Kafka SETTINGS kafka_broker_list='{servers}', kafka_topic_list='events_plugin_ingestion',
      kafka_group_name='analytics-ingest', kafka_format='JSONEachRow', kafka_flush_interval_ms=200, kafka_poll_timeout_ms=100,
      kafka_security_protocol='sasl_plaintext', kafka_sasl_mechanism='PLAIN', kafka_sasl_username='analytics-ingest',
      kafka_sasl_password='{password}', date_time_input_format='best_effort'
""")
session.query("CREATE MATERIALIZED VIEW ingest TO events AS SELECT * FROM queue")
while True:
    rows = session.query("SELECT DISTINCT id, team_id, JSONExtractString(data, 'event') FROM events", "TSV")
    (directory / "rows.new").write_bytes(rows.bytes())
    (directory / "rows.new").replace(directory / "rows")
    errors = session.query("SELECT exceptions.text[-1] FROM system.kafka_consumers WHERE notEmpty(exceptions.text)", "TSV")
    print(errors.bytes().decode(), end="", flush=True)
    time.sleep(0.3)
