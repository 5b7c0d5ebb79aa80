# Rules for test/kafka.

.PHONY: kafka kcat kafka-kills kafka-mirror kafka-flink
clients-deps: kafka kcat .cache/python-kafka/.installed
more-clients-deps: .cache/java-kafka-applications/.installed
packaging-deps: kcat # for the commands in docs/kafka.md

# Apache Kafka's broker, tools and Java client.
kafka: .cache/java-kafka/.installed
.cache/java-kafka/.installed: test/kafka/java/pom.xml
	rm -rf $(@D)
	mvn -q -B --file $< $(MAVEN_COPY) -DoutputDirectory=$(CURDIR)/$(@D)
	touch $@

# Kafka Streams, the file connectors and MirrorMaker 2, with all libraries of their own release.
.cache/java-kafka-applications/.installed: test/kafka/java/applications/pom.xml
	rm -rf $(@D)
	mvn -q -B --file $< $(MAVEN_COPY) -DoutputDirectory=$(CURDIR)/$(@D)
	touch $@

.cache/python-kafka/.installed: test/kafka/python/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/python -m pip install --quiet --disable-pip-version-check --requirement $<
	touch $@

kcat:
	@$(call debian,kcat,kcat)

## Campaign: KILLS times kill -9 of a broker, then of a cluster's leader, under Kafka clients
kafka-kills: test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./kafka -count=1 -timeout=0 -v -run='^Test(Kill|Failover|ExactlyOnce.*)$$' -kills=$(KILLS)

## Campaign: Migrate topics and group offsets from Apache Kafka with MirrorMaker 2
kafka-mirror: kafka .cache/java-kafka-applications/.installed test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./kafka -count=1 -v -run='^TestMirrorMaker$$' -mirror

# Flink, with the version of the Java client that its connector requires.
.cache/java-kafka-flink/.installed: test/kafka/java/flink/pom.xml
	rm -rf $(@D)
	mvn -q -B --file $< $(MAVEN_COPY) -DoutputDirectory=$(CURDIR)/$(@D)
	touch $@

## Campaign: KILLS (10) times kill -9 of a broker, then of a cluster's leader, under Flink's exactly-once sink
kafka-flink: KILLS = 10
kafka-flink: .cache/java-kafka-flink/.installed test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./kafka -count=1 -timeout=0 -v -run='^TestFlink$$' -flink -kills=$(KILLS)
