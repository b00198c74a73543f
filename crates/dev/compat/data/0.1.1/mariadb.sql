/*M!999999\- enable the sandbox mode */ 
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `account` (
  `id` bigint(20) NOT NULL,
  `cents` bigint(20) NOT NULL,
  `fence` bigint(20) NOT NULL DEFAULT 0,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `account` VALUES
(7,105,34);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `lockset_lease` (
  `name` varbinary(512) NOT NULL,
  `fence` bigint(20) unsigned NOT NULL,
  `request` binary(16) DEFAULT NULL,
  `holder` text DEFAULT NULL,
  `note` text DEFAULT NULL,
  `granted` datetime(6) DEFAULT NULL,
  `expires` datetime(6) DEFAULT NULL,
  PRIMARY KEY (`name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `lockset_lease` VALUES
(0x6261636B75702F6E696768746C79,4000000000000007,NULL,NULL,NULL,'2026-12-26 08:22:23.038324','2026-12-26 08:22:33.038324'),
(0x62696C6C696E672F6E696768746C79,4000000000000007,NULL,NULL,NULL,'2026-12-26 08:22:23.115629','2026-12-26 08:22:33.115629'),
(0x68656C64,1798273343127904,0x4B8195834CF4FC0915E06248C0979EC5,'stored (pid 10732) on example','the nightly run','2026-12-26 08:22:23.127904','2096-10-02 00:00:00.000000');
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `lockset_slot` (
  `name` varbinary(512) NOT NULL,
  `slot` bigint(20) unsigned NOT NULL,
  PRIMARY KEY (`name`,`slot`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `lockset_slot` VALUES
(0x6261636B75702F6E696768746C79,7),
(0x6261636B75702F6E696768746C79,1798243200),
(0x6261636B75702F6E696768746C79,4611686018427387905);
