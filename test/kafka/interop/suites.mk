# Kafka's suites, and the rules that install its clients and applications. README.md lists what they need.

KAFKA_TOOLS := $(TOOLS)/_kafka
# kafka-python 2.0.2, which only make test-kafka runs, needs Python 3.11 or older.
OLD_PYTHON ?= /usr/bin/python3

# This is a separate module, so that logd does not depend on sarama or kafka-go.
KAFKA_TEST = cd test/kafka/interop && $(TEST) -parallel 4 .
WITH_KAFKA = test/kafka/interop/with-kafka.sh $(KAFKA_TOOLS)/broker/jars

.PHONY: test-kafka test-kafka-quick test-kafka-differential test-kafka-franz test-kafka-move

### test-kafka-quick: run the part of test-kafka that CI runs
test-kafka-quick: build kafka-clients
	$(KAFKA_TEST) -short $(TEST_FLAGS)

### test-kafka: run Kafka's clients, scripts and applications, then test-kafka-differential, -franz and -move
test-kafka: $(KAFKA_TOOLS)/java-3/Driver.class $(KAFKA_TOOLS)/python-old/installed $(KAFKA_TOOLS)/admin/jars
test-kafka: build kafka-clients kafka-applications
	@status=0; \
	($(KAFKA_TEST) $(TEST_FLAGS)) || status=1; \
	$(if $(findstring -run,$(TEST_FLAGS)),true,$(MAKE) --no-print-directory -k -j1 test-kafka-differential test-kafka-franz test-kafka-move) && exit $$status

### test-kafka-differential: send the same random calls to logd and to Apache Kafka
test-kafka-differential: $(KAFKA_TOOLS)/broker/jars
	$(WITH_KAFKA) $(SUITE) $(TEST_FLAGS)

### test-kafka-franz: run franz-go's integration tests against logd and Apache Kafka
test-kafka-franz: $(addprefix $(KAFKA_TOOLS)/,broker/jars kgo.test) build
	$(WITH_KAFKA) $(SUITE) -parallel 4 $(TEST_FLAGS)

### test-kafka-move: move records and offsets from Apache Kafka as the guide says
test-kafka-move: $(patsubst %,$(KAFKA_TOOLS)/%/jars,broker admin mirror-maker) build
	$(WITH_KAFKA) $(SUITE) $(TEST_FLAGS)

KAFKA_DRIVERS := test/kafka/interop/drivers
KAFKA_APPS    := test/kafka/interop/apps
KAFKA_JAVAC   := javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -Xlint:all -Werror

# The folder's name selects a profile of pom.xml. Maven writes beside that file, so it gets a copy.
define install-jars
rm -rf $(@D) && mkdir -p $(@D) && cp $< $(@D)
MAVEN_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC $$MAVEN_OPTS" mvn -q -B -f $(@D)/pom.xml -P $* dependency:copy-dependencies
mv $(@D)/target/dependency $@
endef

.PHONY: kafka-clients kafka-applications

# --- clients ---

kafka-clients: $(addprefix $(KAFKA_TOOLS)/,java-4/Driver.class python/installed node/driver.mjs)
	$(GO) build -C $(KAFKA_DRIVERS)/golang -buildvcs=false -ldflags '-s -w' -o $(KAFKA_TOOLS)/golang .

$(patsubst %,$(KAFKA_TOOLS)/%/jars,java-3 java-4 broker admin mirror-maker): $(KAFKA_TOOLS)/%/jars: $(KAFKA_DRIVERS)/java/pom.xml
	$(install-jars)

$(KAFKA_TOOLS)/%/Driver.class: $(KAFKA_TOOLS)/%/jars $(wildcard $(KAFKA_DRIVERS)/java/*.java)
	$(KAFKA_JAVAC) -cp '$</*' -d $(@D) $(filter %.java,$^)

$(KAFKA_TOOLS)/%/installed: $(KAFKA_DRIVERS)/python/%.txt $(KAFKA_DRIVERS)/python/codecs.txt
	$(if $(filter python-old,$*),$(OLD_PYTHON),python3) -m venv --clear $(@D)
	$(@D)/bin/pip install -q --disable-pip-version-check -r $<
	@touch $@

# Node looks for packages beside the script.
$(KAFKA_TOOLS)/node/driver.mjs: $(wildcard $(KAFKA_DRIVERS)/node/*.*)
	mkdir -p $(@D) && cp $^ $(@D)
	cd $(@D) && npm ci --ignore-scripts --no-audit --no-fund

$(KAFKA_TOOLS)/kgo.test: test/kafka/interop/go.mod
	$(GO) test -C $(<D) -c -vet=off -o $@ github.com/twmb/franz-go/pkg/kgo

# --- applications ---

kafka-applications: $(addprefix $(KAFKA_TOOLS)/,streams/compiled spring/compiled flink/compiled spark/compiled connect/jars debezium/jars)

$(patsubst %,$(KAFKA_TOOLS)/%/jars,streams spring flink spark connect debezium): $(KAFKA_TOOLS)/%/jars: $(KAFKA_APPS)/pom.xml
	$(install-jars)

$(KAFKA_TOOLS)/%/compiled: $(KAFKA_TOOLS)/%/jars $(wildcard $(KAFKA_APPS)/*/*.java)
	$(KAFKA_JAVAC) -cp '$</*' -d $(@D)/classes $(KAFKA_APPS)/$*/*.java
	@touch $@
