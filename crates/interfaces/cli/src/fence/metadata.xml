<?xml version="1.0"?>
<resource-agent name="fence_baton" shortdesc="Fence agent for machines that baton manages">
  <longdesc>Powers a machine off through baton, and keeps its node in maintenance until it is powered on with this agent.</longdesc>
  <parameters>
    <parameter name="action" unique="0" required="0">
      <getopt mixed="-o, --action=[action]"/>
      <content type="string"/>
      <shortdesc lang="en">The action</shortdesc>
    </parameter>
    <parameter name="plug" unique="0" required="0" obsoletes="port">
      <getopt mixed="-n, --plug=[node]"/>
      <content type="string"/>
      <shortdesc lang="en">Name or UUID of the node</shortdesc>
    </parameter>
    <parameter name="port" unique="0" required="0" deprecated="1">
      <getopt mixed="--port=[node]"/>
      <content type="string"/>
      <shortdesc lang="en">Name or UUID of the node</shortdesc>
    </parameter>
    <parameter name="admin" unique="0" required="0">
      <getopt mixed="--admin=[host:port]"/>
      <content type="string"/>
      <shortdesc lang="en">Admin endpoints of conductors, separated by commas</shortdesc>
    </parameter>
    <parameter name="login_file" unique="0" required="0">
      <getopt mixed="--login-file=[file]"/>
      <content type="string"/>
      <shortdesc lang="en">A file of baton login, in place of admin and config</shortdesc>
    </parameter>
    <parameter name="config" unique="0" required="0">
      <getopt mixed="--config=[file]"/>
      <content type="string"/>
      <shortdesc lang="en">Configuration file with the token and the CA of the admin endpoints</shortdesc>
    </parameter>
  </parameters>
  <actions>
    <action name="on" automatic="0"/>
    <action name="off"/>
    <action name="reboot"/>
    <action name="status"/>
    <action name="monitor"/>
    <action name="list"/>
    <action name="metadata"/>
    <action name="validate-all"/>
  </actions>
</resource-agent>
