<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>GO-Docker head</short>
  <description>Messages between nodes (UDP), REST API and web UI, and SSH into jobs. Jobs on several nodes also need TCP between their nodes.</description>
  <port protocol="udp" port="8443"/>
  <port protocol="tcp" port="8443"/>
  <port protocol="tcp" port="2222"/>
</service>
