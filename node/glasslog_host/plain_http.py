import ssl

NO_TLS = ssl.SSLContext(
    ssl.PROTOCOL_TLS_CLIENT
)  # trusts no certificate; spares plain-HTTP httpx clients loading the CA bundle
