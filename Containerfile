# The service in a container. From the root of the repository:
#   docker build --file Containerfile --tag sardonyx .
#   docker run --name sardonyx --publish 127.0.0.1:8484:8484 --volume sardonyx:/data sardonyx

FROM rust:1-slim-bookworm AS build
RUN apt-get update \
    && apt-get install --yes --no-install-recommends python3-venv \
    && python3 -m venv /opt/build \
    && /opt/build/bin/pip install --quiet 'maturin>=1.9,<2'
WORKDIR /source
COPY . .
RUN /opt/build/bin/maturin build --release --locked --out /wheels

FROM python:3.13-slim-bookworm
COPY --from=build /wheels /wheels
RUN pip install --no-cache-dir "$(echo /wheels/*.whl)[channels]" \
    && rm -r /wheels \
    && echo 'host: 0.0.0.0' > /etc/sardonyx.yaml \
    && useradd --create-home sardonyx \
    && install --directory --owner sardonyx /data
USER sardonyx
VOLUME /data
EXPOSE 8484
HEALTHCHECK --start-period=30s CMD ["python", "-c", "import urllib.request; urllib.request.urlopen('http://127.0.0.1:8484/healthz', timeout=5)"]
CMD ["sardonyx", "serve", "--config", "/etc/sardonyx.yaml", "--data", "/data"]
