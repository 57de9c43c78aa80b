#!/usr/bin/env bash
# Generates one certificate of each kind that a peer may present, and the CAs in ca.pem.
# Requires OpenSSL 3.0, which writes a version 1 certificate when there are no extensions.
set -euo pipefail
cd "$(dirname "$0")"
rm -f ./*.pem
ec=(-algorithm EC -pkeyopt ec_paramgen_curve:P-256)

key() { openssl genpkey -quiet -out "$1.key" "${@:2}"; }
# issue NAME ISSUER EXTENSIONS [OPTION...]: writes NAME.pem, with a new key unless NAME.key exists.
issue() {
    [ -e "$1.key" ] || key "$1" "${ec[@]}"
    openssl req -new -key "$1.key" -subj "/CN=${subject:-$1}" |
        openssl x509 -req -CA "$2.pem" -CAkey "$2.key" -days 36500 -out "$1.pem" \
            ${3:+-extfile <(echo "$3")} "${@:4}" 2>/dev/null
}

# Two CAs with one name, as during a key rotation, and a third that is not trusted.
for ca in old new untrusted; do
    key "$ca" "${ec[@]}"
    openssl req -x509 -key "$ca.key" -subj /CN=CA -days 36500 -out "$ca.pem"
done
subject=localhost issue version-1 old ''
issue rotated new ''
issue forged untrusted ''
issue ca-true old 'basicConstraints=CA:TRUE'
issue any-usage old 'extendedKeyUsage=anyExtendedKeyUsage'
issue server-only old 'extendedKeyUsage=serverAuth'
issue cannot-sign old 'keyUsage=keyAgreement'
issue sha-1 old '' -sha1
issue expired old '' -days -1
key pss -algorithm RSA-PSS && issue pss old ''
key rsa-1024 -algorithm RSA -pkeyopt rsa_keygen_bits:1024 && issue rsa-1024 old ''
for issuer in ca-true version-1 any-usage; do
    issue "below-$issuer" "$issuer" ''
    cat "$issuer.pem" >> "below-$issuer.pem"
done

subject=CA issue namesake old ''
subject=CA issue namesake-version-3 old 'basicConstraints=CA:FALSE'
subject=CA issue namesake-forged untrusted ''
subject=CA issue namesake-expired old '' -days -1
# The leaf names the serial number of its CA, which is then issued again with the same key.
for usage in keyCertSign digitalSignature; do
    issue issuing old 'basicConstraints=CA:TRUE'
    issue "renewed-$usage" issuing 'authorityKeyIdentifier=keyid,issuer:always'
    issue issuing old $'basicConstraints=CA:TRUE\n'"keyUsage=$usage"
    cat issuing.pem >> "renewed-$usage.pem"
done

cat old.pem new.pem > ca.pem
cat version-1.key >> version-1.pem
rm ./*.key old.pem new.pem untrusted.pem issuing.pem
