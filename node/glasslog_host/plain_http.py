"""What httpx is given where it speaks no TLS. Without it, each client first reads all certificates that it trusts."""

import ssl

NO_TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # trusts nobody
