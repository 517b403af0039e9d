-- Each paragraph is one transaction. `compat/run record-debezium` runs them.
CREATE TABLE orders (
    id integer PRIMARY KEY,
    customer text NOT NULL,
    amount numeric(10, 2) NOT NULL,
    rate numeric NOT NULL,
    ordered_on date NOT NULL,
    created_at timestamp(6) NOT NULL,
    paid_at timestamptz,
    cutoff time(6) NOT NULL,
    token uuid NOT NULL,
    note text
);
ALTER TABLE orders REPLICA IDENTITY FULL;

INSERT INTO orders VALUES
    (1, 'Ada Lovelace', 19.99, 0.19, '2026-12-28', '2026-12-28 09:15:00.123456',
        '2026-12-28 10:16:30.5+01', '17:00:00', '3f2b8c1e-5d47-4a90-b6e3-0c1d2e3f4a5b', NULL),
    (2, 'Grace Hopper', 250.00, 1.0825, '2026-12-29', '2026-12-29 14:00:00',
        NULL, '12:30:45.123456', '9b1deb4d-3b7d-4bad-9bdd-2b0d7b3dcb6d', 'Leave at the door'),
    (3, 'Ada Lovelace', 1200.50, 7, '2026-12-30', '2026-12-30 23:59:59.999999',
        '2026-12-30 19:00:00.000001-05', '23:59:59.999999', 'c56a4180-65aa-42ec-a945-5fd21dec0538',
        E'Two lines,\nwith "quotes" and a\ttab'),
    (4, 'Alan Turing', 42.00, 0.000001, '2026-12-31', '2026-12-31 08:00:00.001',
        '2026-12-31 08:05:00+00', '00:00:00', '16fd2706-8baf-433b-82eb-8c7fada847da',
        '=HYPERLINK("http://x","y")'),
    (5, 'Grace Hopper', -1.28, -0.50, '2027-01-02', '2027-01-02 11:11:11.11',
        '2027-01-02 11:11:12+00', '09:00:00.5', '7c9e6679-7425-40de-944b-e07fc1f90ae7', 'Refund'),
    (6, 'Ada Lovelace', 250.00, 12345678901234567890.123456789, '1969-07-20',
        '1969-07-20 20:17:40.000001', '1969-07-21 02:56:15+00', '20:17:40',
        '00000000-0000-0000-0000-000000000000', 'Before 1970'),
    (7, 'Edsger Dijkstra', 0.00, 0, '2027-01-03', 'infinity',
        'infinity', '24:00:00', 'ffffffff-ffff-ffff-ffff-ffffffffffff', ''),
    (8, 'Barbara Liskov', 99999999.99, 100, '1815-12-10', '-infinity',
        '-infinity', '06:00:00', 'a8098c1a-f86e-11da-bd1a-00112444be1e', NULL),
    (9, 'Grace Hopper', 1.28, 0.10, '2027-01-04', '2027-01-04 16:45:00',
        NULL, '18:00:00', 'e4eaaaf2-d142-41e1-b3e4-080027620cdd', NULL);

SET timezone = 'UTC';
SELECT row_to_json(orders) FROM orders ORDER BY id;

UPDATE orders SET amount = 275.25, paid_at = '2027-01-04 12:00:00+00' WHERE id = 2;

DELETE FROM orders WHERE id = 9;
