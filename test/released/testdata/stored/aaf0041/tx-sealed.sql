SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE public.idempotency_record (
    key text NOT NULL COLLATE pg_catalog."C",
    fingerprint text NOT NULL,
    state text NOT NULL,
    owner text NOT NULL,
    lease_until timestamp with time zone NOT NULL,
    attempt bigint NOT NULL,
    started_at timestamp with time zone NOT NULL,
    taken_over text,
    holder text NOT NULL,
    reason text NOT NULL,
    response bytea,
    expires_at timestamp with time zone NOT NULL,
    CONSTRAINT idempotency_record_state_check CHECK ((state = ANY (ARRAY['IN_PROGRESS'::text, 'SUCCESS'::text, 'UNKNOWN'::text])))
);
CREATE TABLE public.orders (
    path text NOT NULL,
    note text NOT NULL
);
INSERT INTO public.idempotency_record VALUES ('POST%20/orders/committed:u1:committed', 'v1:4c3c1ccb2922ffdb0d487feefc78a3619d78294e7780f43c53b697e0e202800c', 'SUCCESS', 'CBZ7ZKTGWHKJQ4K5QNM7DQWVYG', '2027-01-01 07:56:55.948402+00', 1, '2027-01-01 07:56:55.946401+00', NULL, 'a program', '', '\x73026b31420104a8139ce6806d516371f29f154ae232e127da68c81ed0c5c95c721cec44be8e89ce9ad47b7c77e7da8c1c2f1fa2219b24005260015af45e611d8041e5ecb679cc1b4fc21fe05fe4f0d86c', '2027-01-02 07:56:56.946401+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders/rejected:u1:rejected', 'v1:4235cf53201da4095d25b0181b80f77bf99cfa03b33e03bb5fb512716968bc93', 'SUCCESS', 'FFHXDJMJOICXMSRUS7OD5MQOIB', '2027-01-01 07:56:55.952815+00', 1, '2027-01-01 07:56:55.949153+00', NULL, 'a program', '', '\x73026b31d4fb4467ade85ca275ccc794354cafcbf5aa30e0fbe2b76d76f7108132fb1999eb06f1097d6e1dbf4af8380c50a0b9fb1e9a25790fab4ff853bef19b992dead7e91deea4c2102c02e24712d980', '2027-01-02 07:56:56.949153+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders/self-committed:u1:self-committed', 'v1:c568796bccb4aea82d8cf7540038e67f4c4bcca4b7e7aec4e44dc82aaffd4257', 'SUCCESS', 'UNWNTJHZAP52HELQI553TOQSAP', '2027-01-01 07:56:55.95333+00', 1, '2027-01-01 07:56:55.95333+00', NULL, 'a program', '', '\x73026b31bbbb5c1eda6bc6364ac6d9ac9cb96f6c04e2ea3ad07dd2a860ce8b20f1', '2027-01-02 07:56:56.95333+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-0c54d7351fe5e88c08b82441ec3c84bbb2b1a84dd408422ceeab5859f780cabc', 'v1:cca6f9936dc16fc546fc8960cb4d12d73445e6bcbe6a06b3c1246e46053d7343', 'SUCCESS', 'EKCJWYXU6U3HL6LXJE5PW7BSSA', '2027-01-01 07:56:55.95501+00', 1, '2027-01-01 07:56:55.954362+00', NULL, 'a program', '', '\x73026b3125a09c89c5e3c05dd8307fa9a390cd45894518c88d3162ed1b0e0b46d47247b6afdb5a94a350bc5db54d79e693495715b01ff780303d143548545f936df88eb5e36c26ce432e78130d09f9972f', '2027-01-02 07:56:56.954362+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-b534b20dd5bd4c730bc27d4fff1e3b04626b0d292b97283cde1444e91e1005f5', 'v1:8a274307176340e2b864eabc6165af880b6985781d6f3aa94ab1dd6e3f274874', 'SUCCESS', 'V2WBH47HSRDA476JYDDIWSGD3O', '2027-01-01 07:56:55.956476+00', 1, '2027-01-01 07:56:55.955655+00', NULL, 'a program', '', '\x73026b31d203da87912464d4474952c97e87dbb9d3819ac1f178524abff0dd85bf253a160d47b0bb82c7bf302cefd6a88dad9e04d77bea701629b503ddf0ed7dbd65466d6c0ae424431a72d2aaf7b9fa39', '2027-01-02 07:56:56.955655+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-cafcd65c2cf75cb51a89f0700a5bb42d2e5cad0ffb022ce8e13cdc9803653d60', 'v1:774ead728d5f1c0c8fd448444309aec71fe468983fcaf86f8d1da129de02a656', 'SUCCESS', 'HQRMEY52FKHH3XCBR3DGXC77BT', '2027-01-01 07:56:55.957596+00', 1, '2027-01-01 07:56:55.956884+00', NULL, 'a program', '', '\x73026b31e47a7b426073dfbaef59c2f98afb548e86b3b584a4e5ef7e38464c30d3ccb9de5fe336d87cd9a26874da11643db66ee34d7ba16b896d42a871cf3967c28a21183ff21290518de12cd3e3baa514', '2027-01-02 07:56:56.956884+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-5a98c05493b3c8fbdd3a50ef027177d12e6fe23c7571d9310f6289cff934ae2e', 'v1:e82be9e42542aecaae58e7774b900917f2a977b7b33639d5d97eac6192ed7c69', 'SUCCESS', 'R6ZP4HGXTM6KH65SH3JU7LRS6K', '2027-01-01 07:56:55.958484+00', 1, '2027-01-01 07:56:55.958039+00', NULL, 'a program', '', '\x73026b31cab52cea7403a4f87dc689ec296f17d7a60adf819de8ec4749e08948933db787ae14d4c6c0de1654bc04db307ca41b18a520f23b8b2064946759cfcbcb6c413bf63ff82b8f4bc24eaf69161a7d', '2027-01-02 07:56:56.958039+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-0bdff04436927726cda1487677bbb58babaf7e02651096e7b2506eb248480410', 'v1:1b08c468deab86483d3d48934c95eb354c5632d6db5c7cb40c9cd5e967a72b42', 'SUCCESS', 'PF2RZJKZ7OP52HKWX2ETE2HI37', '2027-01-01 07:56:55.962269+00', 1, '2027-01-01 07:56:55.961427+00', NULL, 'a program', '', '\x73026b31c5776e51f599fb13058d984761e6b173270675c86fb4af1418139992e6770727b604320dceb35bd8e47acdeaf99bfe47f29ae4c916cac2ad9fe1146c2b2292fee482cea8f8684f2218bb69a1fa', '2027-01-02 07:56:56.961427+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-0d9c69eb11f20446e34c566eaae23b8b24a0d55d54afea384c92ff6c86f67587', 'v1:2c0d0774e25dae9cce959f7be7060275619323cc76c4a0e074964c191b823cd9', 'SUCCESS', '7XAFQAEZ2KYZFZSI43O5RJR7BO', '2027-01-01 07:56:55.963533+00', 1, '2027-01-01 07:56:55.962937+00', NULL, 'a program', '', '\x73026b31aa257b7457aa03af6e3629f451de2e333ce4542345986ef7103af4e6ccd45e7e6675636fddbb0591936ffef1012186762ea2ed6eb454507595ab68d46abe4d2ecd5d7cbb29e79b29cff5f31405', '2027-01-02 07:56:56.962937+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-1cd99f442185d42208ab154118950af87e357107cab4f6c2cbecff4afe25545f', 'v1:44a61ad6b482422661bc444fdc4bf29facf922542fb6bf267369d45afc53786d', 'SUCCESS', '4CEKZHUX3MKRT2EHW2S5ABLLPA', '2027-01-01 07:56:55.964759+00', 1, '2027-01-01 07:56:55.964276+00', NULL, 'a program', '', '\x73026b31906be4497444cbed9e4971cd1a6874020dda47261a2255dd5eb44bf68b82c5b2058dd024f70b2ea308fb49e9c5d4e96ac617dd9eb7bd490b327c52250881a2e8cc80914f0d3761ded5d65f7c30', '2027-01-02 07:56:56.964276+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-fff39995518ac9a8d65aeb8047e1c18f4ceb4d19224431c5982a1c32c5364479', 'v1:b8784d0b9dd037de076970ad4eeb7f03aa6ad427b2827b71434bb8f43588fe43', 'SUCCESS', 'FQQCUTGN5IKGXJPW56CE544JMU', '2027-01-01 07:56:55.965698+00', 1, '2027-01-01 07:56:55.965304+00', NULL, 'a program', '', '\x73026b317f4ec575ad16354488be9e7212cfe240ec0578a0eac6aff3e519268d2d74bce4b848d43adf0bec38e63e8098069a2b31b62d406aa298e5d9ffc9aa6c3f63b29d63558b0be0ca37f78db668fe82', '2027-01-02 07:56:56.965304+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-aaebe7b1c0c3cb73dbc7606a3bc3f9706b4874d2ecdc3808a37c34dbf3ff11b7', 'v1:cc900c0a0bc201b4efae0ab0c4843f37379ca6bef2a6d3f0d02f005e996a6dfb', 'SUCCESS', 'LE37VVOVUXYY7HQ4ZN4JD7SFIS', '2027-01-01 07:56:55.969074+00', 1, '2027-01-01 07:56:55.967305+00', NULL, 'a program', '', '\x73026b31a935acb8893a41d87fb0c77886c9d3c3bff9368141c8f62cd0d6986a433bd58cd6ac328e4317b9966b0f569dbf5d6e446970770dd147211bc2e58eb903e6bbc0a941a61463f7e83b9e9048ebf1', '2027-01-02 07:56:56.967305+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-72d80ccec7c0fc3392460fc88514c4fc882f3fe9c65de29439ac56b0f2a48e70', 'v1:d3c4f26d2668781c561ae26c52f12029dce20d53d6f877d5ed5e4d2463571f92', 'SUCCESS', '22N6HP4264FSQQUC6WC3C6ETO4', '2027-01-01 07:56:55.970026+00', 1, '2027-01-01 07:56:55.969604+00', NULL, 'a program', '', '\x73026b31eff7cc4be9481fa7bf70c5d064b4a1c56f8788206960197b7af31e18e50fc372a04a38f334d2573f543e334ef3083feff7c68d9e7a6658e7b5fb5aab9d5422a9fc17b22348b821600016696de9', '2027-01-02 07:56:56.969604+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-6c7facc89c21fbc9cbef8e91e4a6202e46f79a63dd6bc5561abbd15b9932245f', 'v1:f8bb1bca5c761061b63377a8865199a6dc560ccbdf9fc3c3c0e45e4c15d55b24', 'SUCCESS', 'HCKARK23Q2IPZC3RQY3WMBZUSY', '2027-01-01 07:56:55.970746+00', 1, '2027-01-01 07:56:55.970429+00', NULL, 'a program', '', '\x73026b313eaf4f4e02e2a008bbae8ca7b8ec0e31c6ad4039b9fed00a95cba2212fbd72beebc15641e7be7d7b6ee5226897a3ae13b7d9b270a65a34db3a1c0a14179717aca4a41beb7025b428d795118a28', '2027-01-02 07:56:56.970429+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders/7/cancel:u1:%1Fkeyless-17edbc9d5b3892d061c02b417d067202f5fd42dc83c704507ba0d9194df4f047', 'v1:feffb547f073f73d90a39b92463458c11a7c054ccb65f4e3ba5d6f34f8eeb866', 'SUCCESS', 'PPEDIW2VZDE5DXNW3QB7GZ6ZFY', '2027-01-01 07:56:55.971379+00', 1, '2027-01-01 07:56:55.971042+00', NULL, 'a program', '', '\x73026b31da981153d8fb7518bf1077312a5bfcd04f04e0695ab1aec0c4964b1653e2d1a7ef07e95f312da0ac3f8e51ba8ddd33e82b2feb12409f82ead66eea63d0a76c6edc821136fccb260ae237cb9ac4', '2027-01-02 07:56:56.971042+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-27ad208ca658c73f635d9a5e6f3051fa56ce5962302137149d8cf0430b889bde', 'v1:c062de4b314bb02f4d1da12faea42a34bc8fbda3a3020e030b92efcafb7b85ff', 'SUCCESS', 'RN6HBHI3CRIORBXQAJLZQN466T', '2027-01-01 07:56:55.972042+00', 1, '2027-01-01 07:56:55.971748+00', NULL, 'a program', '', '\x73026b31cc1b01ff84a9872338782aa135f9050177b5efe934ae32bb449a3076f763713bc4b9e7e81c8f1ba39da3e58a4910472e6364a4d9a9bc141b03a6d5831c08478a881dc588fbce5c6d638c609876', '2027-01-02 07:56:56.971748+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders/a%252Fb/%25C3%25A9:u1:%1Fkeyless-ba5da6696ca3e61591a31ef46910d4e1ba5ae12124be45e13c843aa37c2d7c74', 'v1:2e7f3e6a04e506542c6819598a112f52735a02f6b12492763145a898a8852052', 'SUCCESS', 'OWCEW3VQ2CPCNEU7AE7FJFJSX2', '2027-01-01 07:56:55.972714+00', 1, '2027-01-01 07:56:55.972378+00', NULL, 'a program', '', '\x73026b31507198d6c3a3119447de9d255716cafbbf9336db73eebcbf650a68241c5459b81375e9012bd6b6a7a93b518d97932de8627b96d85f5ca4acf166e72364a5f92458e4521b2e6d9e48e1255f8663', '2027-01-02 07:56:56.972378+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-8a69d5aa2065fd706bbc8172dc63a126d36ad1d5bfbec916ab54e9bae39d5a1b', 'v1:b45c180449d8190351cae9e3272d28a2d84279461f4173f5e96831ddf33a7d19', 'SUCCESS', 'MZRX3AYPCPKGBAN2DBKRCJMXFP', '2027-01-01 07:56:55.973352+00', 1, '2027-01-01 07:56:55.972984+00', NULL, 'a program', '', '\x73026b31d5ad77811a9d2eb32c41e364adf73484864e9aa22d0c4836d6346cee914351f679134234926bf68ea2901d29afb1ef32da31c037c4fe8e7c7f4502e19a5ea9995948d59a86e265ee2e63cdee26', '2027-01-02 07:56:56.972984+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders/self-committed:u1:%1Fkeyless-c30b7091d19c3974dd2134d84962e58cdbbbbf179a83fa66b4a628d84be2d3b0', 'v1:c568796bccb4aea82d8cf7540038e67f4c4bcca4b7e7aec4e44dc82aaffd4257', 'SUCCESS', 'MOKGGJCNVZLYUCW52XVAN4FOBW', '2027-01-01 07:56:55.973649+00', 1, '2027-01-01 07:56:55.973649+00', NULL, 'a program', '', '\x73026b31e5cc53193231af0aa4e4bffc728a6ebb6c140266d3f16bd653bb934e4c', '2027-01-02 07:56:56.973649+00');
INSERT INTO public.orders VALUES ('/orders/committed', 'then');
INSERT INTO public.orders VALUES ('/orders/self-committed', 'then');
INSERT INTO public.orders VALUES ('/orders', 'then');
INSERT INTO public.orders VALUES ('/orders', 'then');
INSERT INTO public.orders VALUES ('/orders', 'then');
INSERT INTO public.orders VALUES ('/orders', 'then');
INSERT INTO public.orders VALUES ('/orders', 'then');
INSERT INTO public.orders VALUES ('/orders', 'then');
INSERT INTO public.orders VALUES ('/orders', 'then');
INSERT INTO public.orders VALUES ('/orders', 'then');
INSERT INTO public.orders VALUES ('/orders', 'then');
INSERT INTO public.orders VALUES ('/orders', 'then');
INSERT INTO public.orders VALUES ('/orders', 'then');
INSERT INTO public.orders VALUES ('/orders/7/cancel', 'then');
INSERT INTO public.orders VALUES ('/orders', 'then');
INSERT INTO public.orders VALUES ('/orders/a/b/é', 'then');
INSERT INTO public.orders VALUES ('/orders', 'then');
INSERT INTO public.orders VALUES ('/orders/self-committed', 'then');
ALTER TABLE ONLY public.idempotency_record
    ADD CONSTRAINT idempotency_record_pkey PRIMARY KEY (key);
CREATE INDEX idempotency_record_expires_at ON public.idempotency_record USING btree (expires_at);
CREATE INDEX idempotency_record_open ON public.idempotency_record USING btree (key) WHERE (state <> 'SUCCESS'::text);
