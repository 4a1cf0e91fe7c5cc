# A desktop in the browser, as an app. See "A desktop" in docs/src/admin/apps.md.
ARG BASE=debian:12
FROM $BASE

RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
        fonts-dejavu-core jwm novnc tigervnc-standalone-server websockify xauth xterm \
    && printf '*faceName: monospace\n*faceSize: 11\n' >>/etc/X11/app-defaults/XTerm \
    && rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb

# Install your programs here, and add them to the menu in system.jwmrc.

COPY index.html /usr/share/novnc/
COPY system.jwmrc /etc/jwm/
COPY start-desktop /usr/local/bin/
# COPY keeps the modes of your files, and jobs run under any user ID.
RUN chmod a+rX /usr/share/novnc/index.html /etc/jwm/system.jwmrc \
    && chmod 755 /usr/local/bin/start-desktop

CMD ["start-desktop"]
