"""The ways to run joins. Each implements `protocol.Runner`, and `catalog` names them."""
