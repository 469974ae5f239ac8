# The service in a container. From the root of the repository:
#   docker build --file Containerfile --tag sardonyx .
#   docker run --name sardonyx --publish 127.0.0.1:8484:8484 --volume sardonyx:/data sardonyx
# For other extras than those of EXTRAS below, add for example: --build-arg EXTRAS=service,amqp10

FROM rust:1-slim-bookworm AS build
RUN apt-get update \
    && apt-get install --yes --no-install-recommends python3-venv \
    && python3 -m venv /opt/build
WORKDIR /source
COPY . .
RUN /opt/build/bin/pip install --quiet --constraint constraints.txt maturin \
    && PATH="/opt/build/bin:$PATH" pip wheel --no-build-isolation --no-deps --wheel-dir /wheels .

# This image has the compiler and the OpenSSL headers that the extra amqp10 needs.
FROM python:3.13-bookworm AS install
ARG EXTRAS=service,amqp091,dtd,kafka,mqtt,stomp,wrappers,xlsx,xsd
COPY --from=build /wheels /wheels
COPY constraints.txt /
RUN pip install --no-cache-dir --ignore-installed --root /installed --constraint /constraints.txt \
    "$(echo /wheels/*.whl)[$EXTRAS]"

FROM python:3.13-slim-bookworm
COPY --from=install /installed /
RUN echo 'host: 0.0.0.0' > /etc/sardonyx.yaml \
    && useradd --create-home sardonyx \
    && install --directory --owner sardonyx /data
USER sardonyx
VOLUME /data
EXPOSE 8484
HEALTHCHECK --start-period=30s CMD ["python", "-c", "import urllib.request; urllib.request.urlopen('http://127.0.0.1:8484/healthz', timeout=5)"]
CMD ["sardonyx", "serve", "--config", "/etc/sardonyx.yaml", "--data", "/data"]
