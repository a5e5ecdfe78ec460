"""The in-toto predicate types of glasslog's attestations, as typed and validated dataclasses.

Type URIs are ``urn:glasslog:predicate:<name>:v<n>``, because a URN needs no domain name to be maintained. A change that
an old reader would misread gets the next version number.
"""
