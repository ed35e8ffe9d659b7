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
INSERT INTO public.idempotency_record VALUES ('POST%20/orders/committed:u1:committed', 'v1:4c3c1ccb2922ffdb0d487feefc78a3619d78294e7780f43c53b697e0e202800c', 'SUCCESS', 'L6HEGTOIIS5EFB46XHM6LILYKM', '2027-01-05 20:02:12.673334+00', 1, '2027-01-05 20:02:12.668558+00', NULL, 'a program', '', '\x73026b3171802b77e1346e4d23be0db0965b230e1e130e83fa3e7200a290f6be5633a6268762a0efd8e68b13fa8a753a03f3076910909ed1e100d2a88af5798d90ee2369bab912b6cf31dff5ec6f2de4cf', '2027-01-06 20:02:13.668558+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders/rejected:u1:rejected', 'v1:4235cf53201da4095d25b0181b80f77bf99cfa03b33e03bb5fb512716968bc93', 'SUCCESS', 'ICVWXT5U7CJF3PTWNRQ7YSA7XR', '2027-01-05 20:02:12.68897+00', 1, '2027-01-05 20:02:12.681934+00', NULL, 'a program', '', '\x73026b3128e6624ad38eaf848e621af10d7dc83e88c5a9036950ad17683c53ed669afd203ce3a83fb8a46a059ffee2e7ad70121f86334b65fc072e91d5245545e9dc5dc66484fbe2abeaafc2ec9488ca61', '2027-01-06 20:02:13.681934+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders/self-committed:u1:self-committed', 'v1:c568796bccb4aea82d8cf7540038e67f4c4bcca4b7e7aec4e44dc82aaffd4257', 'SUCCESS', '7GMMLDQ7OSDCSGRK63W5VUHBY2', '2027-01-05 20:02:12.691191+00', 1, '2027-01-05 20:02:12.691191+00', NULL, 'a program', '', '\x73026b31ad77100a233cb226b7cfd94396d12bc93d61f23cfdbc008693cd205608', '2027-01-06 20:02:13.691191+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-0c54d7351fe5e88c08b82441ec3c84bbb2b1a84dd408422ceeab5859f780cabc', 'v1:cca6f9936dc16fc546fc8960cb4d12d73445e6bcbe6a06b3c1246e46053d7343', 'SUCCESS', 'BJLRJDPXOS64FOLJTOZER4LAMY', '2027-01-05 20:02:12.707239+00', 1, '2027-01-05 20:02:12.698736+00', NULL, 'a program', '', '\x73026b313d1b78a8190b68dd538598e3eb8787a5ee7d6afb7cd3342cd1d3677f7e3b0325f656129539e6a0c00bb59519dd0a7b30b158fb469c95772f945b0b969101fae075d46030a45a7d726bc9996e5e', '2027-01-06 20:02:13.698736+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-b534b20dd5bd4c730bc27d4fff1e3b04626b0d292b97283cde1444e91e1005f5', 'v1:8a274307176340e2b864eabc6165af880b6985781d6f3aa94ab1dd6e3f274874', 'SUCCESS', 'DEZDGWQQIUFFHCZAMPKASRQNK2', '2027-01-05 20:02:12.717307+00', 1, '2027-01-05 20:02:12.714856+00', NULL, 'a program', '', '\x73026b31c1e9fc0be364a6631b1a9e1fe4a2366d77774ec36f9c9fa7ead8d102ee5d44120d96ebda208b43e76babb61a990f984867316d4984b8798a7f4efc41bd94fffe913356ea05846471f72e1ce09c', '2027-01-06 20:02:13.714856+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-cafcd65c2cf75cb51a89f0700a5bb42d2e5cad0ffb022ce8e13cdc9803653d60', 'v1:774ead728d5f1c0c8fd448444309aec71fe468983fcaf86f8d1da129de02a656', 'SUCCESS', 'QUYFFUQBU6BMBLWBDJV5NRO4AA', '2027-01-05 20:02:12.726409+00', 1, '2027-01-05 20:02:12.724762+00', NULL, 'a program', '', '\x73026b3188b4feed5fdf6ee4036afea7c94cf8925da01bd9744994017e3ed43e7daccf838eecb875ee12ef755ec8202994082edc9e5eb0ed74517d5b0213be768712306b95f6e028c0d32f81722fe95d6f', '2027-01-06 20:02:13.724762+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-5a98c05493b3c8fbdd3a50ef027177d12e6fe23c7571d9310f6289cff934ae2e', 'v1:e82be9e42542aecaae58e7774b900917f2a977b7b33639d5d97eac6192ed7c69', 'SUCCESS', 'NZRUDJYL7SLXJEOYDG52H67PWJ', '2027-01-05 20:02:12.738117+00', 1, '2027-01-05 20:02:12.736416+00', NULL, 'a program', '', '\x73026b3174351c86a87d2bab4caaca810c3b4676e4ebcd3924a173dd0f9a093de2afc7103853be6a567a008ef1a0ec28f17c4da2bceef44790dfa8cf143d763431baa8ce840fd8ccb3697ec3cb77ada2f1', '2027-01-06 20:02:13.736416+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-0bdff04436927726cda1487677bbb58babaf7e02651096e7b2506eb248480410', 'v1:1b08c468deab86483d3d48934c95eb354c5632d6db5c7cb40c9cd5e967a72b42', 'SUCCESS', 'VVXB2FGHATNOCOVU5IYPVJZ4EJ', '2027-01-05 20:02:12.743132+00', 1, '2027-01-05 20:02:12.742026+00', NULL, 'a program', '', '\x73026b31bc6ba59ade5d9a722ecc992e225b75e242c145aae59e3df69f1cea7f129b0ca664cbe264dccfe3f699a5fb54c90e8d94a0026205b7eb24a057aabcfb723208464283444643e58e086519ecefc6', '2027-01-06 20:02:13.742026+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-0d9c69eb11f20446e34c566eaae23b8b24a0d55d54afea384c92ff6c86f67587', 'v1:2c0d0774e25dae9cce959f7be7060275619323cc76c4a0e074964c191b823cd9', 'SUCCESS', 'K4WFWCYKQUNNAUJ2VVAHPSSFZR', '2027-01-05 20:02:12.747963+00', 1, '2027-01-05 20:02:12.745908+00', NULL, 'a program', '', '\x73026b31ebdb485d75534be5792e78507a54c4f9cd6046a0de27751d0a0d9707e44af2139f21ccbe57801885c9923440dfc5fc1bcb84e6b45abdc94b8280c6f7f407334f38f9ec9b8d18495716513c7eae', '2027-01-06 20:02:13.745908+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-1cd99f442185d42208ab154118950af87e357107cab4f6c2cbecff4afe25545f', 'v1:44a61ad6b482422661bc444fdc4bf29facf922542fb6bf267369d45afc53786d', 'SUCCESS', '5NV4F7TTHON4UVPT56VW2CKFNW', '2027-01-05 20:02:12.754609+00', 1, '2027-01-05 20:02:12.753066+00', NULL, 'a program', '', '\x73026b3173205c86082f26457389eec6febe28e1c3a16d148884b0141d742b1c3b09fb961c67110f140c276cc83be2f41f8e1f02a103dc7f41f65b418ce3c38f1a2cf6fe089dc6cf41d61db42a3ccf9e5f', '2027-01-06 20:02:13.753066+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-fff39995518ac9a8d65aeb8047e1c18f4ceb4d19224431c5982a1c32c5364479', 'v1:b8784d0b9dd037de076970ad4eeb7f03aa6ad427b2827b71434bb8f43588fe43', 'SUCCESS', 'JSIGOMMERDHPBKQGH5S4ZJKXAC', '2027-01-05 20:02:12.765698+00', 1, '2027-01-05 20:02:12.764298+00', NULL, 'a program', '', '\x73026b31f0c8bf3978ee130a15f084e691a9e59c6ee3b6296f3564a8d4d4289a815181a5a11bc5f5014876ff66072a964177d431deb3f4de92c9200f469297272bc659faa017102c3fe5eaffd74eee6720', '2027-01-06 20:02:13.764298+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-aaebe7b1c0c3cb73dbc7606a3bc3f9706b4874d2ecdc3808a37c34dbf3ff11b7', 'v1:cc900c0a0bc201b4efae0ab0c4843f37379ca6bef2a6d3f0d02f005e996a6dfb', 'SUCCESS', 'CIHGXETVUH2WKZET6J2V2PPMVY', '2027-01-05 20:02:12.774704+00', 1, '2027-01-05 20:02:12.772715+00', NULL, 'a program', '', '\x73026b31a3fb6102d4a28049800278b287092dafd23fda5b1e75bf3c56ebb68039c81b621c76ba70d5134141a859255b5940e91fe9a9a9b77ad95954bd75fcc4b81f76270e39e621ea399a189004c5af6e', '2027-01-06 20:02:13.772715+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-72d80ccec7c0fc3392460fc88514c4fc882f3fe9c65de29439ac56b0f2a48e70', 'v1:d3c4f26d2668781c561ae26c52f12029dce20d53d6f877d5ed5e4d2463571f92', 'SUCCESS', 'ORFFW7Y7VRCFF6MCIAQZSBI7AP', '2027-01-05 20:02:12.782603+00', 1, '2027-01-05 20:02:12.780464+00', NULL, 'a program', '', '\x73026b3128d6dd0f6f599be79a57f18e734b72c235f83608385e8d9e3c9caaf795ff421cf27201c3f31c6d18c29e9263f2e0e741c1245b100e3f1d9f955a7626c3ba03cd081051dcc2ef39b64c4d80101a', '2027-01-06 20:02:13.780464+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-6c7facc89c21fbc9cbef8e91e4a6202e46f79a63dd6bc5561abbd15b9932245f', 'v1:f8bb1bca5c761061b63377a8865199a6dc560ccbdf9fc3c3c0e45e4c15d55b24', 'SUCCESS', '4RGW7BUU6T2QR73WWAXC7PN65M', '2027-01-05 20:02:12.792062+00', 1, '2027-01-05 20:02:12.79052+00', NULL, 'a program', '', '\x73026b3187fada31bac87d78d0aca7a3ae6fe4edbddda62ecbfee7ba2e6e5ec71e5db9756118969315c5071632e533e77039c80b91d0f304aad0bf4e0c1cf78997803d9a1fc767e15aaf318ab877567eb9', '2027-01-06 20:02:13.79052+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders/7/cancel:u1:%1Fkeyless-17edbc9d5b3892d061c02b417d067202f5fd42dc83c704507ba0d9194df4f047', 'v1:feffb547f073f73d90a39b92463458c11a7c054ccb65f4e3ba5d6f34f8eeb866', 'SUCCESS', 'OJ535RNEWEUPL667UT4ZWBFXGU', '2027-01-05 20:02:12.797951+00', 1, '2027-01-05 20:02:12.796445+00', NULL, 'a program', '', '\x73026b31e52074252199bc283a6258fefd29d475920b97e8ad1dc65712ba5e0f1beaba8223ac6d99828c723cf2149cefb10142ecb3c1d196d733ace5a89728cd4391ac991598918cb56f662949d33e93de', '2027-01-06 20:02:13.796445+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-27ad208ca658c73f635d9a5e6f3051fa56ce5962302137149d8cf0430b889bde', 'v1:c062de4b314bb02f4d1da12faea42a34bc8fbda3a3020e030b92efcafb7b85ff', 'SUCCESS', '3KD4EUKVX54R7ABEMYYQUYQ2R4', '2027-01-05 20:02:12.804707+00', 1, '2027-01-05 20:02:12.800731+00', NULL, 'a program', '', '\x73026b31508f45ae734db349c48db0753ce15fdf845d7d9c2e3772a54bcbdef584e79595c56bf5f37dda6868c0434b21dc1f2d4324156b4755df1afee8170fa498512c5abf91393bbe2e80c2ce50fc090c', '2027-01-06 20:02:13.800731+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders/a%252Fb/%25C3%25A9:u1:%1Fkeyless-ba5da6696ca3e61591a31ef46910d4e1ba5ae12124be45e13c843aa37c2d7c74', 'v1:2e7f3e6a04e506542c6819598a112f52735a02f6b12492763145a898a8852052', 'SUCCESS', 'ZOMMOLMJ776ASV4COWIKROWWRI', '2027-01-05 20:02:12.807701+00', 1, '2027-01-05 20:02:12.806717+00', NULL, 'a program', '', '\x73026b313822b0753d59bcda876ed2d37d960b5c4118a47afda78ae03d9b14a33381f8cf7987bbc8d73037a3e8c06f1228cb408997e6b4d2dea9c346febb5a9a9984528b52a5c8da450c9b6f8bed88d46a', '2027-01-06 20:02:13.806717+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders:u1:%1Fkeyless-8a69d5aa2065fd706bbc8172dc63a126d36ad1d5bfbec916ab54e9bae39d5a1b', 'v1:b45c180449d8190351cae9e3272d28a2d84279461f4173f5e96831ddf33a7d19', 'SUCCESS', 'WD3WFLYFI2FOCNOUSCKBXE66IO', '2027-01-05 20:02:12.816341+00', 1, '2027-01-05 20:02:12.814499+00', NULL, 'a program', '', '\x73026b31d98c8fccca4a1d53369d4fd01ee5a563df4ee3171ec2ff33a415e2df0fc6248999957b1f4d4ec53eee4ef786c2d3c510f9ddb919303cb067e3408dc8fe1f8cc872075c48d257128c55672e0713', '2027-01-06 20:02:13.814499+00');
INSERT INTO public.idempotency_record VALUES ('POST%20/orders/self-committed:u1:%1Fkeyless-c30b7091d19c3974dd2134d84962e58cdbbbbf179a83fa66b4a628d84be2d3b0', 'v1:c568796bccb4aea82d8cf7540038e67f4c4bcca4b7e7aec4e44dc82aaffd4257', 'SUCCESS', 'LK5KIMI6SOKCFKRTWML5437EBT', '2027-01-05 20:02:12.817989+00', 1, '2027-01-05 20:02:12.817989+00', NULL, 'a program', '', '\x73026b31adfad3a6193504f3c048e47395af05fdeb32e072a7a6d0567472c254f3', '2027-01-06 20:02:13.817989+00');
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
