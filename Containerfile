# The service in a container. From the root of the repository:
#   docker build --file Containerfile --tag sardonyx .
#   docker run --name sardonyx --publish 127.0.0.1:8484:8484 --volume sardonyx:/data sardonyx
# For other extras than those of EXTRAS below, add for example: --build-arg EXTRAS=service,amqp10

FROM rust:1.100-slim-trixie AS rust

FROM python:3.15-trixie AS build
ENV RUSTUP_HOME=/usr/local/rustup CARGO_HOME=/usr/local/cargo PATH=/usr/local/cargo/bin:$PATH
COPY --from=rust /usr/local/rustup /usr/local/rustup
COPY --from=rust /usr/local/cargo /usr/local/cargo
WORKDIR /source
COPY . .
RUN pip install --quiet --constraint constraints.txt maturin \
    && pip wheel --no-build-isolation --no-deps --wheel-dir /wheels .

# This image has the compiler and the OpenSSL headers that the extra amqp10 needs.
FROM python:3.15-trixie AS install
ARG EXTRAS=service,amqp091,dtd,kafka,mqtt,stomp,wrappers,xlsx,xsd
COPY --from=build /wheels /wheels
COPY constraints.txt /
RUN pip install --no-cache-dir --ignore-installed --root /installed --constraint /constraints.txt \
    "$(echo /wheels/*.whl)[$EXTRAS]"

FROM python:3.15-slim-trixie
COPY --from=install /installed /
RUN echo 'host: 0.0.0.0' > /etc/sardonyx.yaml \
    && useradd --create-home sardonyx \
    && install --directory --owner sardonyx /data
USER sardonyx
VOLUME /data
EXPOSE 8484
HEALTHCHECK --start-period=30s CMD ["python", "-c", "import urllib.request; urllib.request.urlopen('http://127.0.0.1:8484/healthz', timeout=5)"]
CMD ["sardonyx", "serve", "--config", "/etc/sardonyx.yaml", "--data", "/data"]
