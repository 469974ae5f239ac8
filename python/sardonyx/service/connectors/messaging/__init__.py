"""Sources and channels on message brokers: MQTT, AMQP 1.0, AMQP 0-9-1 and STOMP.

Each protocol is a subclass of `link.Link`, in a module that needs its own extra. All other modules are shared.
"""
