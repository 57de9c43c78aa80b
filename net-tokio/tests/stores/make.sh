#!/usr/bin/env bash
# Generates the files in this directory: a key and certificate in every supported keystore format, certificates
# whose subjects need escaping, and those subjects as Java formats them. Requires OpenSSL 3 and a JDK.
set -euo pipefail
cd "$(dirname "$0")"
pass=changeit
days=36500
rm -f ./*.pem ./*.p12 ./*.jks

new() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days "$days" "$@" 2>/dev/null; }
new -keyout ca.key -out ca.pem -subj '/O=Example/CN=CA' -addext basicConstraints=critical,CA:TRUE
certificate() { # certificate NAME SUBJECT: creates a key and a certificate signed by the CA
    openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1.key"
    openssl req -new -key "$1.key" -subj "$2" | openssl x509 -req -CA ca.pem -CAkey ca.key -days "$days" \
        -extfile <(echo 'subjectAltName=DNS:localhost') -out "$1.crt" 2>/dev/null
    cat "$1.key" "$1.crt" > "$1.pem"
}
certificate server '/O=Example/OU=brokers/CN=broker'
certificate renewed '/O=Example/OU=brokers/CN=renewed'
certificate alice '/O=Example/OU=clients/CN=Alice'
# A self-signed certificate, which OpenSSL marks as a CA.
new -keyout stranger.key -out stranger.crt -subj '/CN=stranger'
cat stranger.key stranger.crt > stranger.pem

{ openssl pkcs8 -topk8 -in server.key -passout "pass:$pass"; cat server.crt; } > encrypted.pem
{ openssl pkcs8 -topk8 -v1 PBE-SHA1-3DES -in server.key -passout "pass:$pass"; cat server.crt; } > encrypted-3des.pem
export() { openssl pkcs12 -export -in server.pem -certfile ca.pem -name server -passout "pass:$pass" "$@"; }
export -out openssl.p12
export -legacy -out openssl-legacy.p12
keytool() { command keytool "$@" -noprompt 2>/dev/null; }
copy() { keytool -importkeystore -srckeystore openssl.p12 -srcstorepass "$pass" -deststorepass "$pass" "$@"; }
copy -destkeystore keytool.p12 -deststoretype PKCS12
copy -destkeystore keytool-legacy.p12 -deststoretype PKCS12 -J-Dkeystore.pkcs12.legacy
copy -destkeystore keytool.jks -deststoretype JKS
trust() { keytool -importcert -alias ca -file ca.pem -storepass "$pass" "$@"; }
trust -keystore trust.p12 -storetype PKCS12
trust -keystore trust.jks -storetype JKS

new -keyout /dev/null -out name-plus.pem -multivalue-rdn -subj '/O=Ex/CN=a+UID=b+OU=c'
new -keyout /dev/null -out name-spaces.pem -subj '/C=DE/O=  Ex, "y" ;/emailAddress=a@b.c/CN=#a\\b=<c>#'
new -keyout /dev/null -out name-wide.pem -utf8 -subj '/L=München/title=Dr/CN=Ü'
cat > /tmp/Names.java <<'J'
import java.io.FileInputStream;
import java.security.cert.*;
class Names {
    public static void main(String[] files) throws Exception {
        for (String file : files) {
            var read = (X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(new FileInputStream(file));
            System.out.println(file + "\t" + read.getSubjectX500Principal().getName());
        }
    }
}
J
java -Dstdout.encoding=UTF-8 /tmp/Names.java name-*.pem > names.tsv
rm -f ./*.key ./*.crt /tmp/Names.java
