"""The Postgres journal: keeps accepted jobs when Redis loses its data.

Scripts note which jobs they changed in a stream of the queue. A loop copies these jobs to Postgres. Workers and
producers never wait for Postgres, unless a producer asks for it.
"""
