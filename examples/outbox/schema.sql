CREATE TABLE outbox (
    id         bigint GENERATED ALWAYS AS IDENTITY,
    request_id uuid NOT NULL DEFAULT gen_random_uuid(), -- unlike id, never repeats after a restore
    topic      text NOT NULL,
    key        text,
    value      text NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now(),
    error      text, -- why logd has refused the row
    PRIMARY KEY (topic, id)
);
